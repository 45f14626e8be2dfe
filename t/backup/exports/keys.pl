# The keys that `record` puts into Consul and etcd, and that 785_import_exports.t expects back.
use strict;
use warnings;

return {
    common => {
        'shop/'                => '',    # a folder, as Consul's web page creates it
        'shop/empty folder/'   => '',
        'shop/pool'            => '12',
        'shop/looks/encoded'   => 'NQ==',
        'shop/empty'           => '',
        'shop/bytes'           => join('', map {chr} 0 .. 255),
        'shop/windows.ini'     => "\xef\xbb\xbf[a]\r\nb = 1\r\n",
        'shop/db'              => 'a value beside a folder',
        'shop/db/host'         => 'db1',
        'shop/valued/'         => 'a folder with a value',
        'shop/<a> & "b" \\ %2E' => 'escapes',
        "shop/caf\xc3\xa9 \xf0\x9f\x98\x80" => "\xe2\x82\xac",
    },
    consul_flags => { 'shop/pool' => '42', 'shop/bytes' => '18446744073709551615' },
    etcd_only    => { '/registry/a' => 'rooted', "shop/\xff\x01\n" => "\0" },
    etcd_leased  => { 'services/web1' => '10.0.0.1' },
};
