# The two busy parts of ledger.sh for test guests: its writer, and its verb `tail`. They start no other program, because
# the shell's five for each write saturate an emulated CPU. handles/guests/canary.py describes the ledger and its lease.
#
#   DIR INCARNATION PAUSE   writes until the lease expires
#
# The guest's agent loads this file, and calls Ledger::tail.
package Ledger;
use strict;
use warnings;
use Digest::SHA qw(sha256_hex);
use IO::Handle ();

my $WHOLE_LINE = qr/^(\d+) [0-9a-f-]+:\d+ [\d.]+ \d+ [\d.-]+ ([0-9a-f]{64})$/m;

sub part_of {
    my ($path, $offset, $count) = @_;
    open my $file, '<:unix', $path or return '';
    sysseek $file, $offset, 0 if $offset;
    sysread($file, my $bytes, $count);
    return $bytes // '';
}

sub words_of {
    my ($path) = @_;
    return split ' ', part_of($path, 0, 4096);
}

sub uptime {
    return (words_of('/proc/uptime'))[0];
}

sub incarnation {
    my ($boot) = words_of('/proc/sys/kernel/random/boot_id');
    my @after_name = split ' ', part_of('/proc/1/stat', 0, 4096) =~ s/.*\) //sr;
    return "$boot:$after_name[19]";
}

sub keep_writing {
    my ($dir, $incarnation, $pause) = @_;
    my $path = "$dir/ledger";
    my ($number, $previous, $synced) = (0, 0, '-');
    my $earlier = part_of($path, 0, -s $path || 0);
    ($number, $previous) = ($1, $2) while $earlier =~ /$WHOLE_LINE/g;
    my $separator = "\n";    # ends a line that a crash or a full disk has torn
    while (my ($until) = words_of("$dir/lease")) {
        my $now = uptime();
        exec 'rm', '-rf', $dir if $now >= $until;
        my $line = join ' ', $number + 1, $incarnation, $now, time, $synced;
        my $hash = sha256_hex("$previous $line");
        my $text = "$separator$line $hash\n";
        ($synced, $separator) = ('-', "\n");
        open my $ledger, '>>:unix', $path or next;
        next if (syswrite($ledger, $text) // 0) < length $text;
        ($number, $previous, $separator) = ($number + 1, $hash, '');
        $synced = uptime() if $ledger->sync;
    } continue {
        select undef, undef, undef, $pause;
    }
}

# A renewal hangs while the disk does, and must not delay the reading. So it is rare, and has a process of its own.
sub renew_lease {
    my ($dir, $seconds) = @_;
    my ($until) = words_of("$dir/lease");
    my $now = int uptime();
    return if ($until // 0) - $now > $seconds / 2;
    my $child = fork // return;
    return if $child;
    open my $file, '>', "$dir/lease.$$" or exit 1;
    print {$file} $now + $seconds, "\n" and close $file and rename "$dir/lease.$$", "$dir/lease";
    exit;
}

# Returns what `ledger.sh tail` prints.
sub tail {
    my ($folder, $tag, $offset, $count, $lease) = @_;
    my ($dir, $incarnation) = ("$folder/$tag", incarnation());
    my ($writer, $started_in) = words_of("$dir/writer");
    my $is_writing = ($started_in // '') eq $incarnation && kill 0, $writer;
    my $status = join ' ', $incarnation, uptime(), -s "$dir/ledger" || 0, $is_writing ? 'writing' : 'idle';
    renew_lease($dir, $lease) if -d $dir;
    return "$status\n" . part_of("$dir/ledger", $offset, $count) =~ tr/\012\040-\176/?/cr;
}

keep_writing(@ARGV) if !caller;
1;
