# pveha-frames 1
# Finds out which other test guests this one hears on each NIC, and with frames of which size. It has no IP address.
#
#   send FILE ROUNDS MAC/MTU[/IP...]...   sends from these NICs once a second in the background, and updates FILE
#   pulse FILE ROUNDS MAC/MTU...          the same, but sends five times a second, and times the gaps
#   report FILE                           prints "rounds COUNT", "heard OWN_MAC OTHER_MAC BYTES" with the largest
#                                         payload, and "answered OWN_MAC IP"
#
# After pulse, the report also has "gap OWN_MAC OTHER_MAC BYTES NUMBER SECONDS open|over" for each long time from which
# no such frame has arrived, and "stalls COUNT" for how often this program was held up. A gap is measured by the times
# that the sender writes into its frames, so a frame that has waited in a buffer doesn't shorten it.
#
# A NIC that hears nobody asks for its IPs with ARP probes. They come from 0.0.0.0, and change no ARP cache (RFC 5227).
# A small frame is broadcast, as ARP does. A full one goes only to who was heard, so that no other guest gets it.
# A test guest has only those modules of Perl that guest_agent.pl loads.
use strict;
use warnings;
use Socket qw(SOCK_DGRAM MSG_DONTWAIT);
use Time::HiRes ();

my $AF_PACKET = 17;
my $ETHER_TYPE = 0x88b5;    # for local experiments (linux/if_ether.h, ETH_P_802_EX1)
my $ARP_TYPE = 0x0806;
my $ARP = 'n n C C n a6 a4 a6 a4';    # two types, two lengths, the operation, sender and target (RFC 826)
my $QUIET_ROUNDS = 10;
my $ADDRESS = 'S n i S C C a6 x2';    # struct sockaddr_ll of packet(7)
my ($MARK, $SMALL, $EVERYBODY) = ('pytest-pveha network trial', 64, "\xff" x 6);
my $PAYLOAD = 'a32 d>';    # the mark, and when the frame was sent
my $LONG = 2;    # seconds from which a gap is reported
my $STALL = 4;    # a shorter stall can't explain a gap of 5 s, which is the least that fails a bond's member
my ($pulses, $stalls) = (0, 0);

sub content {
    my ($path) = @_;
    open my $file, '<', $path or die "$path: $!\n";
    local $/;
    return scalar <$file>;
}

sub store {
    my ($path, $content) = @_;
    open my $file, '>', $path or die "$path: $!\n";
    print {$file} $content and close $file or die "$path: $!\n";
}

sub address {
    my ($nic, $mac, $type) = @_;
    return pack $ADDRESS, $AF_PACKET, $type // $ETHER_TYPE, $nic->{index}, 0, 0, length $mac, $mac;
}

# The kernel numbers NICs by their PCI slots, so only the MAC address tells which is which.
sub open_nic {
    my ($mac, $mtu, @gateways) = @_;
    my ($path) = grep { content($_) eq lc "$mac\n" } glob '/sys/class/net/*/address';
    my ($name) = ($path // die "no NIC has the address $mac\n") =~ m{([^/]+)/address};
    my $no_ipv6 = "/proc/sys/net/ipv6/conf/$name/disable_ipv6";
    store($no_ipv6, 1) if -e $no_ipv6;
    system('ip', 'link', 'set', $name, 'mtu', $mtu, 'up') == 0 or die "$name doesn't come up with an MTU of $mtu\n";
    my $nic = { mac => $mac, mtu => $mtu, index => 0 + content("/sys/class/net/$name/ifindex"), heard => {} };
    socket $nic->{socket}, $AF_PACKET, SOCK_DGRAM, 0 or die "socket: $!\n";
    bind $nic->{socket}, address($nic, '') or die "$name: $!\n";
    socket $nic->{arp}, $AF_PACKET, SOCK_DGRAM, 0 or die "socket: $!\n";
    bind $nic->{arp}, address($nic, '', $ARP_TYPE) or die "$name: $!\n";
    $nic->{answered} = { map { $_ => 0 } @gateways };
    return $nic;
}

sub send_probes {
    my ($nic) = @_;
    return if %{ $nic->{heard} };
    my $own = pack 'H*', $nic->{mac} =~ s/://gr;
    for my $gateway (grep { !$nic->{answered}{$_} } keys %{ $nic->{answered} }) {
        my $probe = pack $ARP, 1, 0x0800, 6, 4, 1, $own, '', '', pack 'C4', split /\./, $gateway;
        send $nic->{arp}, $probe, MSG_DONTWAIT, address($nic, $EVERYBODY, $ARP_TYPE);
    }
}

sub receive_answers {
    my ($nic) = @_;
    while (recv $nic->{arp}, my $payload, 64, MSG_DONTWAIT) {
        my $sender = sprintf '%vd', (unpack $ARP, $payload)[6] // '';
        $nic->{answered}{$sender} = 1 if exists $nic->{answered}{$sender};
    }
}

sub send_frames {
    my ($nic) = @_;
    my %sizes = ($EVERYBODY => $SMALL, map { $_ => $nic->{mtu} } keys %{ $nic->{heard} });
    my $payload = pack $PAYLOAD, $MARK, Time::HiRes::time();
    send $nic->{socket}, pack("a$sizes{$_}", $payload), MSG_DONTWAIT, address($nic, $_) for keys %sizes;
}

# A stream is the frames of one size from one sender. "ahead" is how far our clock is ahead of the sender's.
sub time_frame {
    my ($nic, $mac, $payload) = @_;
    my $sent = (unpack $PAYLOAD, $payload)[1] // return;
    my $ahead = Time::HiRes::time() - $sent;
    my $name = sprintf '%0*v2X %d', ':', $mac, length $payload;
    my $stream = $nic->{streams}{$name} //= { last => $sent, ahead => $ahead, gaps => [] };
    $stream->{ahead} = $ahead if $ahead < $stream->{ahead};
    push @{ $stream->{gaps} }, $sent - $stream->{last} if $sent - $stream->{last} >= $LONG;
    $stream->{last} = $sent if $sent > $stream->{last};
}

sub gaps {
    my ($nic) = @_;
    my $lines = '';
    for my $name (sort keys %{ $nic->{streams} // {} }) {
        my $stream = $nic->{streams}{$name};
        my @gaps = map { sprintf '%.2f over', $_ } @{ $stream->{gaps} };
        my $open = Time::HiRes::time() - $stream->{ahead} - $stream->{last};
        push @gaps, sprintf '%.2f open', $open if $open >= $LONG;
        $lines .= "gap $nic->{mac} $name $_ $gaps[$_]\n" for 0 .. $#gaps;
    }
    return $lines;
}

sub receive_frames {
    my ($nic) = @_;
    while (my $from = recv $nic->{socket}, my $payload, 65536, MSG_DONTWAIT) {
        next if index($payload, $MARK) != 0;
        my $mac = substr $from, 12, 6;
        $nic->{heard}{$mac} = length $payload if length $payload > ($nic->{heard}{$mac} // 0);
        time_frame($nic, $mac, $payload) if $pulses;
    }
}

sub keep_report {
    my ($path, $rounds, @nics) = @_;
    my $report = "rounds $rounds\n";
    for my $nic (@nics) {
        for my $other (sort keys %{ $nic->{heard} }) {
            $report .= sprintf "heard %s %0*v2X %d\n", $nic->{mac}, ':', $other, $nic->{heard}{$other};
        }
        $report .= "answered $nic->{mac} $_\n" for grep { $nic->{answered}{$_} } sort keys %{ $nic->{answered} };
        $report .= gaps($nic);
    }
    $report .= "stalls $stalls\n" if $pulses;
    store("$path.new", $report);
    rename "$path.new", $path or die "$path: $!\n";
}

sub exchange {
    my ($path, $rounds, @given) = @_;
    my @nics = map { open_nic(split m{/}) } @given;
    keep_report($path, 0);
    return if fork // die "fork: $!\n";
    open $_, '>', '/dev/null' for \*STDOUT, \*STDERR;
    my $awake = Time::HiRes::time();
    for my $round (1 .. $rounds) {
        send_frames($_) for @nics;
        if ($round > $QUIET_ROUNDS) {
            send_probes($_) for @nics;
        }
        for my $step (1 .. 10) {    # a socket's buffer holds only a few jumbo frames
            Time::HiRes::sleep(0.1);
            if ($pulses && $step % 2 == 0 && $step < 10) {
                send_frames($_) for @nics;
            }
            receive_frames($_) for @nics;
            receive_answers($_) for @nics;
            my $now = Time::HiRes::time();
            $stalls++ if $now - $awake >= $STALL;
            $awake = $now;
        }
        keep_report($path, $round, @nics);
    }
}

my %VERBS = (send => \&exchange, pulse => sub { $pulses = 1; exchange(@_) }, report => sub { print content(@_) });
my $verb = $VERBS{ shift // '' } // die "expected send, pulse or report\n";
$verb->(@ARGV);
