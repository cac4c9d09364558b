# pveha-batch 1
# Runs commands one after the other, until one fails. They go on if the caller is killed, so none is left half done.
#
#   start FOLDER COMMANDS   COMMANDS is a JSON list of lists of words
#   state FOLDER
#   cancel FOLDER           lets the present command end, and begins no other
#
# Each prints the state as JSON. "cut" has all commands that were killed, also by a reset of the node.
use strict;
use warnings;
use Fcntl qw(:flock);
use IO::Handle;
use JSON::PP;
use POSIX ();

my ($verb, $folder, $commands) = @ARGV;
my $JSON = JSON::PP->new->ascii->canonical;
my $TAIL = 2000;
umask 022;    # pct can't unpack an unprivileged container with a stricter one; the folder is private

sub content {
    my ($name) = @_;
    open my $file, '<', "$folder/$name" or return '';
    local $/;
    return <$file> // '';
}

sub store {
    my ($name, $content) = @_;
    open my $file, '>', "$folder/$name.new" or die "$folder: $!\n";
    print {$file} $content and $file->flush and $file->sync or die "$folder: $!\n";
    rename "$folder/$name.new", "$folder/$name" or die "$folder: $!\n";
    open my $entries, '<', $folder or die "$folder: $!\n";
    $entries->sync;
}

sub stored_state {
    return $JSON->decode(content('state') || '{"command": [], "cut": [], "done": false}');
}

sub run_all {
    my @cut = @{ stored_state()->{cut} };
    for my $command (@{ $JSON->decode($commands) }) {
        return if -e "$folder/cancelled";
        open STDOUT, '>', "$folder/log" and open STDERR, '>&', \*STDOUT or die "$folder: $!\n";
        store(state => $JSON->encode({ command => $command, cut => [@cut, $command], done => \0 }));
        my $status = system { $command->[0] } @$command;
        return if $status > 0 && $status & 127;
        store(state => $JSON->encode({ command => $command, cut => \@cut, done => \0 }));
        return if $status;
    }
    store(state => $JSON->encode({ command => [], cut => \@cut, done => \1 }));
}

sub start {
    -d $folder or mkdir $folder, 0700 or die "$folder: $!\n";
    open my $lock, '>>', "$folder/lock" or die "$folder: $!\n";
    flock $lock, LOCK_EX | LOCK_NB or die "other commands of this run are still running\n";
    unlink "$folder/cancelled", "$folder/log";
    store(state => $JSON->encode({ %{ stored_state() }, command => [], done => \0 }));
    return if fork // die "fork: $!\n";
    POSIX::setsid();
    chdir '/';
    open STDIN, '<', '/dev/null';
    $ENV{PATH} .= ':/usr/sbin:/usr/bin:/sbin:/bin';
    run_all();
    exit;
}

sub is_running {
    open my $lock, '<', "$folder/lock" or return 0;
    return !flock $lock, LOCK_SH | LOCK_NB;
}

start() if $verb eq 'start';
store(cancelled => '') if $verb eq 'cancel' && is_running();
my $running = is_running();
my $log = content('log');
my %log = (logged => length $log, log => length $log > $TAIL ? substr $log, -$TAIL : $log);
print $JSON->encode({ %{ stored_state() }, %log, running => $running ? \1 : \0 }), "\n";
