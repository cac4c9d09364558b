# O_DIRECT needs a buffer at the start of a page (open(2)).
use strict; use Fcntl; use POSIX ();
my ($name, $log, $pause, $seconds, @devices) = @ARGV;
sub now { open(my $file, "<", "/proc/uptime") or die; (split(" ", <$file>))[0] }
my @files = map { sysopen(my $file, (split("=", $_, 2))[1], O_RDONLY | O_DIRECT) or die "$_: $!\n"; $file } @devices;
unlink($log);
sysopen(my $out, $log, O_WRONLY | O_APPEND | O_CREAT | O_EXCL, 0600) or die "$log: $!\n";
my $end = now() + $seconds;
for my $number (0 .. $#devices) {
    my $kind = (split("=", $devices[$number]))[0];
    syswrite($out, "$number $kind " . now() . " " . now() . " begun\n");
    my $child = fork() // die "fork: $!\n";
    next if $child;
    POSIX::setsid(); $0 = $name;
    open(STDIN, "<", "/dev/null"); open(STDOUT, ">", "/dev/null"); open(STDERR, ">", "/dev/null");
    my $buffer; vec($buffer, 3 * 4096, 8) = 0;
    my $aligned = 4096 - unpack("J", pack("p", $buffer)) % 4096;
    while ((stat($out))[3]) {
        my $began = now();
        if ($began > $end) { unlink($log); last }
        sysseek($files[$number], 0, 0);
        my $good = defined(sysread($files[$number], $buffer, 4096, $aligned));
        syswrite($out, "$number $kind $began " . now() . ($good ? " good\n" : " failed\n"));
        last if !$good && $kind eq "path";
        select(undef, undef, undef, $pause);
    }
    POSIX::_exit(0);
}
