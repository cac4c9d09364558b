use PVE::API2;
use Text::ParseWords;
my ($pvesh) = grep { -x $_ } map { "$_/pvesh" } split(/:/, $ENV{PATH}) or exit 1;
$| = 1;
while (<STDIN>) {
    my ($begin, $seconds, $words, $end) = m{^echo (\w+);.*? KILL (\d+) pvesh get (.*) </dev/null; echo (\w+) } or exit;
    print "$begin\n";
    print STDERR "$begin\n";
    my $child = fork // exit;
    unless ($child) {
        setpgrp;
        open STDIN, "<", "/dev/null";
        @ARGV = ("get", shellwords($words));
        $0 = $pvesh;
        do $pvesh;
        die $@ if $@;
        exit;
    }
    local $SIG{ALRM} = sub { kill "KILL", -$child };
    alarm $seconds;
    waitpid $child, 0;
    alarm 0;
    print "$end ", $? & 127 ? 128 + ($? & 127) : $? >> 8, "\n";
    print STDERR "$end\n";
}
