# The guest agent of a test guest: those commands of QEMU's qga/qapi-schema.json that Proxmox VE and we send.
#
#   serve [-]             responds on the agent's port, or on standard input and output
#   listen ADDRESS PORT   accepts TCP connections and closes them
#   thaw                  thaws the disk
#   needs                 prints the files of Perl that this program loads
use strict;
use warnings;
use JSON::PP ();
use MIME::Base64 qw(decode_base64 encode_base64);
use POSIX ();
use Socket qw(:DEFAULT IN6ADDR_ANY pack_sockaddr_in6);
use Time::HiRes ();

my $LEDGER = $ENV{PVEHA_WRITER} = __FILE__ =~ s{[^/]*\z}{ledger.pl}r;
require $LEDGER;

my $DISK = '/var';
my ($FIFREEZE, $FITHAW) = (0xc0045877, 0xc0045878);    # linux/fs.h
my ($TRUE, $FALSE) = (JSON::PP::true, JSON::PP::false);
my $JSON = JSON::PP->new->utf8;
my $UNFETCHED = 64;    # results that are kept for callers who may have gone
my (%programs, @started, %files);
my ($frozen, $handles) = (0, 0);

sub rest_of {
    my ($file) = @_;
    local $/;
    return <$file> // '';
}

sub line_of {
    my ($path) = @_;
    open my $file, '<', $path or return '';
    return rest_of($file) =~ s/\n\z//r;
}

sub control_disk {
    my ($request) = @_;
    open my $folder, '<', $DISK or die "$DISK: $!\n";
    return ioctl($folder, $request, 0) ? 1 : 0;
}

# The program's streams are nameless files in memory, so the agent never waits for it, nor for a disk that hangs.
sub start_program {
    my (%given) = @_;
    my @words = ($given{path}, @{ $given{arg} // [] });
    utf8::encode($_) for @words;
    my @paths = $words[0] =~ m{/} ? $words[0] : map { "$_/$words[0]" } split /:/, $ENV{PATH};
    die "Failed to execute child process '$given{path}' (No such file or directory)\n" if !grep { -x } @paths;
    my @streams = map { open my $file, '+>', undef or die "no temporary file: $!\n"; $file } 0 .. 2;
    my $input = decode_base64($given{'input-data'} // '');
    syswrite $streams[0], $input;
    sysseek $streams[0], 0, 0;
    my $pid = fork // die "fork: $!\n";
    if (!$pid) {
        POSIX::dup2(fileno $streams[$_], $_) for 0 .. 2;
        if ($input =~ /\A# pveha-ledger 1\n/ && "@words" =~ m{\A/bin/sh -s -- tail }) {
            my $printed = eval { syswrite $streams[1], Ledger::tail(@words[4 .. $#words]) };
            POSIX::_exit($printed ? 0 : 1);
        }
        exec { $words[0] } @words or POSIX::_exit(126);
    }
    $programs{$pid} = { out => $streams[1], err => $streams[2] };
    @started = ((grep { $programs{$_} && $_ != $pid } @started), $pid);
    delete $programs{ shift @started } if @started > $UNFETCHED;
    return { pid => 0 + $pid };
}

sub program_status {
    my (%given) = @_;
    while ((my $pid = waitpid -1, POSIX::WNOHANG) > 0) {
        $programs{$pid}{status} = $? if $programs{$pid};
    }
    my $program = $programs{ $given{pid} } // die "PID $given{pid} does not exist\n";
    my $status = $program->{status} // return { exited => $FALSE };
    delete $programs{ $given{pid} };
    my %result = (exited => $TRUE, $status & 127 ? (signal => $status & 127) : (exitcode => $status >> 8));
    for my $stream (grep { -s $program->{$_} } qw(out err)) {
        seek $program->{$stream}, 0, 0;
        $result{"$stream-data"} = encode_base64(rest_of($program->{$stream}), '');
    }
    return \%result;
}

sub open_file {
    my (%given) = @_;
    my $mode = { r => '<', w => '>', a => '>>' }->{ ($given{mode} // 'r') =~ s/b//r } // die "invalid file open mode\n";
    die "the file system is frozen\n" if $frozen && $mode ne '<';    # nobody could thaw it while we wait
    open my $file, $mode, $given{path} or die "failed to open file '$given{path}': $!\n";
    $files{ ++$handles } = $file;
    return 0 + $handles;
}

sub file_of {
    my (%given) = @_;
    return $files{ $given{handle} } // die "handle '$given{handle}' has not been found\n";
}

sub read_file {
    my (%given) = @_;
    my $count = read(file_of(@_), my $bytes, $given{count} // 4096) // die "failed to read file: $!\n";
    return { count => $count, 'buf-b64' => encode_base64($bytes, ''), eof => eof(file_of(@_)) ? $TRUE : $FALSE };
}

sub write_file {
    my (%given) = @_;
    die "the file system is frozen\n" if $frozen;
    my $count = syswrite(file_of(@_), decode_base64($given{'buf-b64'})) // die "failed to write to file: $!\n";
    return { count => $count, eof => $FALSE };
}

sub close_file {
    my (%given) = @_;
    close file_of(@_) or die "failed to close handle: $!\n";
    delete $files{ $given{handle} };
    return {};
}

sub interface {
    my ($name) = @_;
    open my $pipe, '-|', qw(ip address show dev), $name or die "ip: $!\n";
    my ($text, @addresses) = rest_of($pipe);
    while ($text =~ m{inet(6?) (\S+)/(\d+)}g) {
        push @addresses, { 'ip-address-type' => $1 ? 'ipv6' : 'ipv4', 'ip-address' => "$2", prefix => 0 + $3 };
    }
    my $mac = line_of("/sys/class/net/$name/address");
    return { name => $name, 'hardware-address' => $mac, 'ip-addresses' => \@addresses };
}

# A command that returns nothing gets no reply.
my %COMMANDS = (
    'guest-ping' => sub { +{} },
    'guest-sync' => sub { +{@_}->{id} },
    'guest-sync-delimited' => sub { +{@_}->{id} },
    'guest-get-time' => sub { my @now = Time::HiRes::gettimeofday; $now[0] * 1_000_000_000 + $now[1] * 1000 },
    'guest-get-host-name' => sub { +{ 'host-name' => (POSIX::uname)[1] } },
    'guest-get-osinfo' => sub { +{ id => 'pveha', 'pretty-name' => 'Linux ' . (POSIX::uname)[2] } },
    'guest-network-get-interfaces' => sub { [map { interface(m{([^/]+)/address}) } glob '/sys/class/net/*/address'] },
    'guest-exec' => \&start_program,
    'guest-exec-status' => \&program_status,
    'guest-file-open' => \&open_file,
    'guest-file-read' => \&read_file,
    'guest-file-write' => \&write_file,
    'guest-file-close' => \&close_file,
    'guest-fsfreeze-status' => sub { $frozen ? 'frozen' : 'thawed' },
    'guest-fsfreeze-freeze' => sub { $frozen ||= control_disk($FIFREEZE) || die "failed to freeze $DISK: $!\n" },
    'guest-fsfreeze-thaw' => sub { $frozen = 0; control_disk($FITHAW) },
    'guest-shutdown' => sub { system((+{@_}->{mode} // '') eq 'reboot' ? 'reboot' : 'poweroff'); return },
);
$COMMANDS{'guest-info'} = sub {
    my @commands = map { +{ name => $_, enabled => $TRUE } } sort keys %COMMANDS;
    return { version => 'pveha', supported_commands => \@commands };
};

# JSON::PP reads a string character by character, so a program's long input bypasses it.
sub decode_request {
    my ($text) = @_;
    my $input = $text =~ s{"input-data":\s*"\K((?:[A-Za-z0-9+/=]++|\\n)++)(?=")}{} ? $1 : undef;
    my $request = $JSON->decode($text);
    $request->{arguments}{'input-data'} = $input =~ s/\\n//gr if defined $input;
    return $request;
}

sub reply_to {
    my ($text) = @_;
    my $request = eval { decode_request($text) } // return '';
    my $name = $request->{execute} // '';
    my $command = $COMMANDS{$name} // sub { die "The command $name has not been found\n" };
    my $result = eval { $command->(%{ $request->{arguments} // {} }) };
    return '' if !$@ && !defined $result;
    my %reply = $@ ? (error => { class => 'GenericError', desc => $@ =~ s/\n\z//r }) : (return => $result);
    $reply{id} = $request->{id} if exists $request->{id};
    return ($name eq 'guest-sync-delimited' ? "\xff" : '') . $JSON->encode(\%reply) . "\n";
}

# Proxmox connects anew for each command. In between, a read returns nothing at once.
sub open_port {
    my ($named) = grep { line_of($_) eq 'org.qemu.guest_agent.0' } glob '/sys/class/virtio-ports/*/name';
    my ($device) = ($named // die "the agent's port isn't there yet\n") =~ m{([^/]+)/name};
    open my $port, '+<', "/dev/$device" or die "/dev/$device: $!\n";
    return $port;
}

sub serve {
    my ($piped) = @_;
    my ($in, $out) = $piped ? (\*STDIN, \*STDOUT) : (open_port()) x 2;
    my $buffer = '';
    while (1) {
        if (!sysread $in, $buffer, 65536, length $buffer) {
            return if $piped;
            $buffer = '';
            Time::HiRes::sleep(0.05);
            next;
        }
        $buffer =~ s/.*\xff//s;
        # a caller that gave up may have left half of a request, so each line begins anew
        while ($buffer =~ s/\A\s*(\{(?:[^{}"\n]++|"(?:[^"\\\n]++|\\.)*+"|(?1))*+\})// || $buffer =~ s/\A().*\n//) {
            my $reply = reply_to("$1");
            substr $reply, 0, syswrite($out, $reply) || length $reply, '' while length $reply;
        }
    }
}

sub accept_connections {
    my ($address, $port) = @_;
    my $place = $address =~ /:/ ? pack_sockaddr_in6($port, IN6ADDR_ANY) : pack_sockaddr_in($port, INADDR_ANY);
    socket my $listener, sockaddr_family($place), SOCK_STREAM, 0 or die "socket: $!\n";
    bind $listener, $place and listen $listener, SOMAXCONN or die "port $port: $!\n";
    while (1) {
        accept(my $connection, $listener);
    }
}

sub print_needs {
    no warnings 'once';
    reply_to('{"execute": "guest-get-time"}');
    print "$_\n" for grep { -f && $_ ne $LEDGER } values %INC, @DynaLoader::dl_shared_objects;
}

my %VERBS = (
    serve => \&serve, listen => \&accept_connections, thaw => sub { control_disk($FITHAW) }, needs => \&print_needs,
);
my $verb = $VERBS{ shift // '' } // die "expected serve, listen, thaw or needs\n";
$verb->(@ARGV);
