# pveha-guest-disk 1
# Builds the disk of a test guest from this node's kernel, busybox, Perl and GRUB. It mounts nothing.
#
#   check                                         prints "lacks WHAT" for each missing part, and "kvm" if KVM is there;
#                                                 "without WHAT" for each missing driver, and for "uefi";
#                                                 only "machine WHAT" on a node that isn't amd64
#   build IMAGE BYTES NAME ADDRESS GATEWAY PORT   needs guest_init.sh, guest_agent.pl and ledger.pl beside the image
#   system FOLDER NAME ADDRESS GATEWAY PORT       writes "kernel" and "system.gz" for a guest without a disk; needs the same
#   add-uefi IMAGE                                appends a partition from which OVMF boots, without Secure Boot
#   container ARCHIVE                             builds a container's template; needs container_init.sh beside it
#
# The disk has GRUB in its first MiB, then one ext4 partition with kernel and initramfs. The guest runs from the latter.
use strict;
use warnings;
use File::Basename qw(basename dirname);
use File::Path qw(remove_tree make_path);
use IO::Handle;
use POSIX ();

$ENV{PATH} .= ':/usr/sbin:/usr/bin:/sbin:/bin';
$ENV{LC_ALL} = 'C';

my $GRUB = '/usr/lib/grub/i386-pc';
my $GRUB_EFI = '/usr/lib/grub/x86_64-efi';
my ($SECTOR, $MIB) = (512, 1 << 20);
my %PACKAGES = (
    busybox => 'busybox', 'grub-mkimage' => 'grub-common', mke2fs => 'e2fsprogs', modprobe => 'kmod',
    ldd => 'libc-bin', gzip => 'gzip',
);
my %UNPACK = (xz => 'xz', zst => 'zstd', gz => 'gzip');
# every bus and SCSI controller of qm.conf(5), the agent's port, the NIC, the power button, and the file system
my @DRIVERS = qw(
    virtio_pci virtio_blk virtio_scsi sym53c8xx megaraid_sas vmw_pvscsi ahci ata_piix sd_mod
    virtio_console virtio_net virtio_balloon evdev button ext4
);

sub path_of {
    my ($program) = @_;
    my ($path) = grep { -f && -x } map { "$_/$program" } split /:/, $ENV{PATH};
    return $path;
}

# Returns the command's output, and leaves its status in $?.
sub attempt {
    open my $pipe, '-|', @_ or die "$_[0]: $!\n";
    my $output = do { local $/; <$pipe> };
    close $pipe;
    return $output // '';
}

sub output {
    my $output = attempt(@_);
    die "`@_` failed\n" if $?;
    return $output;
}

sub content {
    my ($path) = @_;
    open my $file, '<:raw', $path or die "$path: $!\n";
    local $/;
    return scalar <$file>;
}

sub store {
    my ($path, $content) = @_;
    open my $file, '>:raw', $path or die "$path: $!\n";
    print {$file} $content and close $file or die "$path: $!\n";
}

# Returns the version of the running kernel, or of the newest one if an update has removed its files.
sub kernel {
    my $running = output('uname', '-r') =~ s/\s+$//r;
    my %order = map { $_ => s/(\d+)/sprintf '%09d', $1/ger } map { s{^/boot/vmlinuz-}{}r } glob '/boot/vmlinuz-*';
    my @newest_first = sort { $order{$b} cmp $order{$a} } keys %order;
    my ($version) = grep { -s "/boot/vmlinuz-$_" && -e "/lib/modules/$_/modules.dep" } $running, @newest_first;
    return $version;
}

sub ask_modprobe {
    my ($version, @drivers) = @_;
    return attempt(qw(modprobe --config /dev/null --set-version), $version, qw(--show-depends --quiet --all), @drivers);
}

# Returns the drivers' files in the order of loading. Built-in ones have none. The node's own options don't apply.
sub modules {
    my ($version) = @_;
    my %seen;
    return grep { !$seen{$_}++ } ask_modprobe($version, @DRIVERS) =~ /^insmod (\S+)/mg;
}

sub unpacker {
    my ($module) = @_;
    return $module =~ /\.ko\.(\w+)$/ ? $UNPACK{$1} // $1 : ();
}

sub missing {
    my @missing = map { "$_ (package $PACKAGES{$_})" } grep { !path_of($_) } sort keys %PACKAGES;
    push @missing, "$GRUB (package grub-pc-bin)" if !-e "$GRUB/boot.img";
    my $version = kernel() // return @missing, 'a kernel in /boot with its modules';
    my %unpackers = map { $_ => 1 } map { unpacker($_) } path_of('modprobe') ? modules($version) : ();
    return @missing, grep { !path_of($_) } sort keys %unpackers;
}

sub missing_options {
    my $found = ask_modprobe(kernel(), @DRIVERS) =~ tr/-/_/r;
    my @drivers = grep { $found !~ m{/$_\.ko|^builtin $_$}m } @DRIVERS;
    return @drivers, -e "$GRUB_EFI/kernel.img" ? () : 'uefi';
}

sub libraries {
    return map { attempt('sh', '-c', 'ldd "$0" 2>/dev/null', $_) =~ m{(/\S+) \(0x}g } @_;
}

# Returns the archive of these files, given as path => content (the kernel's early-userspace/buffer-format.rst).
sub initramfs {
    my (%files) = @_;
    my ($archive, $inode, %folders) = ('', 0);
    my $add = sub {
        my ($name, $mode, $content) = @_;
        my @header = (++$inode, $mode, 0, 0, 1, 0, length $content, 0, 0, 0, 0, 1 + length $name, 0);
        for my $part (sprintf('070701' . '%08x' x @header, @header) . "$name\0", $content) {
            $archive .= $part . "\0" x (-length($part) % 4);
        }
    };
    for my $path (keys %files) {
        $folders{ substr $path, 0, pos $path } = 1 while $path =~ m{[^/](?=/)}g;
    }
    $add->(".$_", 040755, '') for sort keys %folders;
    $add->(".$_", 0100755, $files{$_}) for sort keys %files;
    $add->('TRAILER!!!', 0, '');
    return $archive;
}

sub system_files {
    my ($folder, $version) = @_;
    my @for_agent = split /\n/, output($^X, "$folder/guest_agent.pl", 'needs');
    my %sources = (
        (map { $_ => $_ } @for_agent, libraries($^X, path_of('busybox'), grep { /\.so$/ } @for_agent)),
        '/bin/busybox' => path_of('busybox'),
        '/bin/perl' => $^X,
        '/init' => "$folder/guest_init.sh",
        '/agent' => "$folder/guest_agent.pl",
        '/ledger.pl' => "$folder/ledger.pl",
    );
    my %files = map { $_ => content($sources{$_}) } keys %sources;
    my $turn = 100;
    for my $module (modules($version)) {
        my ($unpacker) = unpacker($module);
        my $name = $turn++ . '-' . basename($module) =~ s/\.ko\K.*//r;
        $files{"/modules/$name"} = $unpacker ? output($unpacker, '-dc', $module) : content($module);
    }
    return %files;
}

# Returns a GRUB that boots our kernel. Without kho=off, Linux 7 may reserve 128 MiB for a later kexec.
sub grub {
    my ($work, $platform, @modules) = @_;
    my @script = ('set root=hd0,msdos1', 'linux /boot/kernel quiet panic=5 kho=off', 'initrd /boot/system.gz', 'boot');
    store("$work/grub.cfg", join '', map { "$_\n" } @script);
    my @options = ('-O', basename($platform), '-d', $platform, '-p', '/boot', '-c', "$work/grub.cfg");
    output('grub-mkimage', @options, '-o', "$work/core.img", @modules, qw(part_msdos ext2 linux boot));
    return content("$work/core.img");
}

# Returns the disk's first sectors. Unless it is patched, GRUB's boot sector loads its core from the sectors after it.
sub boot_loader {
    my ($work, $bytes) = @_;
    my $by_lba = "\xfe\xff\xff";
    my $partition = pack 'C a3 C a3 V V', 0x80, $by_lba, 0x83, $by_lba, $MIB / $SECTOR, ($bytes - $MIB) / $SECTOR;
    return pack('a440 x6 a64 v', content("$GRUB/boot.img"), $partition, 0xaa55) . grub($work, $GRUB, 'biosdisk');
}

# Writes the kernel and the initramfs into $boot. Our programs are in $folder.
sub store_system {
    my ($folder, $boot, $settings, %more) = @_;
    die "this node lacks $_\n" for missing();
    my $version = kernel();
    my %files = (system_files($folder, $version), '/settings' => join(',', @$settings) . "\n", %more);
    store("$boot/system", initramfs(%files));
    output('gzip', '-1', "$boot/system");
    store("$boot/kernel", content("/boot/vmlinuz-$version"));
}

# The files must outlast a power cut of this node.
sub system_without_disk {
    my ($folder, @settings) = @_;
    store_system($folder, $folder, \@settings, '/without-disk' => '');
    for my $path ("$folder/kernel", "$folder/system.gz", $folder, dirname($folder)) {
        my $file;
        open $file, '<', $path and $file->sync or die "$path: $!\n";
    }
}

sub build {
    my ($image, $bytes, @settings) = @_;
    my $work = "$image.parts";
    remove_tree($work);
    make_path("$work/disk/boot", "$work/disk/tmp");
    store_system(dirname($image), "$work/disk/boot", \@settings);
    store($image, '');
    truncate $image, $bytes or die "$image: $!\n";
    # the features are listed, because the node's defaults may be newer than its GRUB
    my $features = 'none,has_journal,extent,filetype,sparse_super,large_file,dir_index';
    my @options = ('-q', '-F', '-t', 'ext4', '-b', 4096, '-O', $features, '-E', "offset=$MIB,nodiscard");
    output('mke2fs', @options, '-d', "$work/disk", $image, ($bytes - $MIB) / 1024 . 'k');
    open my $disk, '+<:raw', $image or die "$image: $!\n";
    print {$disk} boot_loader($work, $bytes) and close $disk or die "$image: $!\n";
    remove_tree($work);
}

sub fat_entry {
    my ($name, $cluster, $bytes) = @_;
    return pack 'A11 C x14 v V', $name, defined $bytes ? 0x20 : 0x10, $cluster, $bytes // 0;
}

# Returns a FAT16 file system of 4 MiB with that program as EFI/BOOT/BOOTX64.EFI (Microsoft's FAT specification).
# A cluster is one sector. Clusters 2 and 3 are the folders, and the program follows.
sub efi_partition {
    my ($start, $program) = @_;
    my ($sectors, $table_sectors, $end) = (8192, 32, 0xffff);
    my $last = 4 + int((length($program) - 1) / $SECTOR);
    my $geometry = pack 'v C v C v v C v v v V V', $SECTOR, 1, 1, 1, 16, $sectors, 0xf8, $table_sectors, 32, 2, $start, 0;
    my $label = pack 'C x C V A11 A8', 0x80, 0x29, 1, 'PVEHA', 'FAT16';
    my $table = pack 'v*', 0xfff8, $end, $end, $end, 5 .. $last, $end;
    my @folders = (
        fat_entry('EFI', 2),
        fat_entry('.', 2) . fat_entry('..', 0) . fat_entry('BOOT', 3),
        fat_entry('.', 3) . fat_entry('..', 2) . fat_entry('BOOTX64 EFI', 4, length $program),
    );
    my $head = pack('a510 v', "\xeb\x3c\x90PVEHA   $geometry$label", 0xaa55) . pack('a' . $table_sectors * $SECTOR, $table);
    return pack 'a' . $sectors * $SECTOR, $head . pack("(a$SECTOR)*", @folders) . $program;
}

sub add_uefi {
    my ($image) = @_;
    my ($start, $second_entry) = ((-s $image) / $SECTOR, 462);
    my $partition = efi_partition($start, grub(dirname($image), $GRUB_EFI, 'efi_gop'));
    my $entry = pack 'x4 C x3 V V', 0xef, $start, length($partition) / $SECTOR;
    open my $disk, '+<:raw', $image or die "$image: $!\n";
    seek $disk, $second_entry, 0 and print {$disk} $entry or die "$image: $!\n";
    seek $disk, $start * $SECTOR, 0 and print {$disk} $partition and close $disk or die "$image: $!\n";
}

sub container {
    my ($archive) = @_;
    my ($root, $busybox) = ("$archive.parts", path_of('busybox'));
    my %sources = map { $_ => $_ } libraries($busybox);
    @sources{ '/bin/busybox', '/sbin/init' } = ($busybox, dirname($archive) . '/container_init.sh');
    remove_tree($root);
    make_path(map { "$root/$_" } qw(dev etc proc root sys tmp var/tmp), map { dirname($_) } keys %sources);
    store("$root$_", content($sources{$_})) for keys %sources;
    symlink 'busybox', "$root/bin/$_" or die "$root: $!\n" for qw(dd sh sha256sum sleep true);
    output('tar', '--mode=755', '-czf', $archive, '-C', $root, '.');
    remove_tree($root);
}

my $verb = shift // '';
my $machine = (POSIX::uname())[4];
if ($verb eq 'check' && $machine ne 'x86_64') {
    print "machine $machine\n";
} elsif ($verb eq 'check') {
    my @missing = missing();
    print "lacks $_\n" for @missing;
    print "without $_\n" for @missing ? () : missing_options();
    print "kvm\n" if -c '/dev/kvm';
} elsif ($verb eq 'build') {
    build(@ARGV);
} elsif ($verb eq 'system') {
    system_without_disk(@ARGV);
} elsif ($verb eq 'add-uefi') {
    add_uefi(@ARGV);
} elsif ($verb eq 'container') {
    container(@ARGV);
} else {
    die "expected check, build, system, add-uefi or container\n";
}
