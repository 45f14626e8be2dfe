#!/usr/bin/perl
# Shows that a change of a history rule keeps the options that it omits, also beside other changes and
# on the latest release, and that a new rule does not begin to keep what another one excludes.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster;
use Cairn::HistoryAdmin qw(fails json_of must);
use Cairn::Typed;
use Cairn::Upgrade qw(released_path);

my $cluster = Cairn::Cluster->new(args => [qw(--partitions 4)]);

sub keep { return must($cluster, qw(history keep), @_) }
sub refusal { return fails($cluster, qw(history keep), @_) }

# Returns "DAYS BYTES VERSIONS PATTERN...".
sub rule {
    my ($rule) = grep { $_->{prefix} eq $_[0] } @{ json_of($cluster, qw(history list)) } or return 'none';
    return join ' ', $rule->{keep_ms} / 86400_000, (map { $_ // '-' } @$rule{qw(max_bytes max_versions)}), sort @{ $rule->{exclude} };
}

sub omitted_options {
    keep(qw(app/ --for 7d --bytes 1000000 --versions 5 --exclude *.key));
    like(keep(qw(app/ --for 30d)), qr/for 30d, up to .* without \*\.key \(before: 7d, /, 'the whole rule is shown');
    is(rule('app/'), '30 1000000 5 *.key', 'they stay');
    must($cluster, qw(put app/site.key), $_) for qw(secret other);
    like(fails($cluster, qw(log -p app/site.key)), qr/excludes this key/, 'so a secret has no history');
    keep(qw(app/ --for 30d --exclude *.key));
    keep(qw(app/ --for 30d --exclude *.o --force));
    is(rule('app/'), '30 1000000 5 *.key *.o', '--exclude adds a pattern');
    like(refusal(qw(app/ --for 40d --unexclude *.a)), qr/no exclusion "\*\.a".*ERR_USAGE/, 'an unknown one cannot be removed');
    keep(qw(app/ --for 30d --bytes none));
    is(rule('app/'), '30 - 5 *.key *.o', '--bytes none');
    keep(qw(app/ --for 30d --unexclude *.o));
    is(rule('app/'), '30 - 5 *.key', '--unexclude');
    keep(qw(app/ --for 30d --versions none));
    is(rule('app/'), '30 - - *.key', '--versions none');
}

subtest 'omitted options' => \&omitted_options;

subtest 'many administrators at once' => sub {
    my @patterns = map {"p$_"} 10 .. 25;
    my @options  = ('--bytes 1000000', '--versions 5', map {"--exclude $_"} @patterns);
    my $said     = typed('/', join '', (map {"cairn --timeout 60s history keep race/ --for 1d --force $_ >/dev/null & "} @options), 'wait');
    is($said, '', 'all succeed');
    is(rule('race/'), "1 1000000 5 @patterns", 'and no edit is lost');
    must($cluster, qw(history stop race/));
};

subtest 'overlapping rules' => sub {
    for ([ 'app/sub/', '*.key' ], [ '', '/app/**/*.key' ]) {
        my ($prefix, $pattern) = @$_;
        like(refusal($prefix, qw(--for 1d)), qr{rule for "app/" excludes "\*\.key".*force.*exclude "\Q$pattern\E".*ERR_USAGE}, "'$prefix' is refused");
        is(rule($prefix), 'none', 'and not created');
        keep($prefix, qw(--for 1d --exclude), $pattern);
        must($cluster, qw(put app/sub/site.key), $_) for qw(secret other);
        like(fails($cluster, qw(log -p app/sub/site.key)), qr/excludes this key/, 'the advised pattern excludes the key');
        must($cluster, qw(history stop), $prefix);
    }
    keep(qw(app/sub/ --for 1d --force));
    keep(qw(app/sub/ --for 2d));
    is(rule('app/sub/'), '2 - -', '--force is needed only to create the rule');

    keep(qw(src/ --for 1d --exclude *.o --exclude /build/ --exclude *.pem));
    my ($advice) = refusal(qw(src/lib/ --for 1d)) =~ /new rule exclude (.*) \(ERR_USAGE/;
    is(join(' ', sort split /, /, $advice), '"*.o" "*.pem"', 'one refusal names all patterns that the new rule lacks');
};

subtest 'on the latest release' => sub {
    my $released = released_path('bin/cairnd');
    plan skip_all => 'it is not built, because the git history is missing' if !-x $released;
    $cluster = Cairn::Cluster->new(standalone => 1, start => 0, args => [qw(--partitions 4)]);
    $cluster->program(1, $released);
    $cluster->start(1);
    $cluster->wait_ready;
    omitted_options();
};
done_testing;
