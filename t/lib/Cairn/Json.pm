package Cairn::Json;

# decode_json of JSON::XS, or of Perl's own JSON::PP where that is missing. The status of a cluster is
# so large that JSON::PP spends more time on it than the nodes do.
use strict;
use warnings;
use Exporter 'import';

our @EXPORT_OK = qw(decode_json);

*decode_json = eval { require JSON::XS } ? \&JSON::XS::decode_json : do { require JSON::PP; \&JSON::PP::decode_json };

1;
