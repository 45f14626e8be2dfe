#!/bin/sh
# `make deps` on a system without apt. It looks for each requirement the way the build does, and names
# those that are missing. It exits with 2 if the build would fail; missing test tools are only listed.
set -eu
pkg_config=${PKG_CONFIG:-pkg-config}
pg_config=${PG_CONFIG:-pg_config}

# shellcheck disable=SC2086 # CC and the flags may be several words
has_header() { echo "#include <$1>" | ${CC:-cc} ${CPPFLAGS:-} -E -x c - >/dev/null 2>&1; }
has_library() { "$pkg_config" --exists "$1" 2>/dev/null; }
has_program() { command -v "$1" >/dev/null; }
has_postgres_file() { [ -e "$("$pg_config" "$1" 2>/dev/null)/$2" ]; }

missing_for_build() {
    has_header stdio.h || echo 'gcc or clang, and the C library headers (or set CC)'
    has_program "$pkg_config" || echo 'pkg-config (or set PKG_CONFIG)'
    for program in protoc protoc-gen-c perl; do
        has_program $program || echo "the program $program"
    done
    for library in libuv libprotobuf-c libxxhash 'openssl >= 3' 'fuse3 >= 3.14' libnghttp2 jansson zlib; do
        ! has_program "$pkg_config" || has_library "$library" || echo "development files of $library"
    done
    has_library lmdb || has_header lmdb.h || echo 'development files of lmdb'
    has_library libllhttp || has_header http_parser.h || echo 'development files of llhttp, or of http_parser'
    has_postgres_file --includedir libpq-fe.h || echo 'development files of libpq'
    has_postgres_file --includedir-server postgres.h || echo "PostgreSQL's server headers (or set PG_CONFIG)"
    if grep -qs '^#define USE_ICU' "$("$pg_config" --includedir-server 2>/dev/null)/pg_config.h"; then
        has_library icu-i18n || echo "development files of ICU, which PostgreSQL's headers include"
    fi
}

missing_for_tests() {
    has_postgres_file --bindir postgres || echo 'the PostgreSQL server'
    for program in psql fusermount3 curl prove getfattr ip ps valgrind inotifywait dnsmasq dig; do
        has_program $program || echo "the program $program"
    done
    has_library cmocka || echo 'development files of cmocka'
    has_header http_parser.h || echo 'development files of http_parser, to build the earlier releases'
    python3 -c 'import grpc, google.protobuf, yaml, watchdog' 2>/dev/null || echo 'Python 3 with grpcio, protobuf, PyYAML and watchdog'
}

report() { # PURPOSE LINES
    [ -n "$2" ] || return 0
    echo "missing $1; install with this system's package manager:"
    echo "$2" | sed 's/^/    /'
}

for_build=$(missing_for_build)
report 'to build Cairn' "$for_build" >&2
report 'for the tour or the tests' "$(missing_for_tests)" >&2
[ $# = 0 ] || echo "the tools of the group \"$1\" were not checked; mk/deps.sh lists their Debian packages" >&2
[ -z "$for_build" ] || exit 2
