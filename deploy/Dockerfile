# An image with the node (cairnd), the command line (cairn) and the mount (cairn-fuse). Build it in
# the checkout's root:
#
#   docker build -t cairn:0.8.0 -f deploy/Dockerfile .
#
# t/lib/Cairn/Dockerfile.pm reads this file too, and refuses instructions that it does not know.

FROM debian:13-slim AS build
RUN apt-get update && apt-get install -y --no-install-recommends \
    gcc libc6-dev make pkgconf protobuf-c-compiler protobuf-compiler \
    libjansson-dev libllhttp-dev liblmdb-dev libnghttp2-dev libpq-dev libprotobuf-c-dev \
    libfuse3-dev libssl-dev libuv1-dev libxxhash-dev
WORKDIR /src
COPY . .
RUN make -j"$(nproc)" image-programs

FROM debian:13-slim
RUN apt-get update && apt-get install -y --no-install-recommends \
    libjansson4 libllhttp9.2 liblmdb0 libnghttp2-14 libprotobuf-c1 libssl3t64 libuv1t64 libxxhash0 \
    libfuse3-4 mount passwd && rm -rf /var/lib/apt/lists/*
RUN groupadd --gid 7400 cairn \
    && useradd --uid 7400 --gid 7400 --home-dir /var/lib/cairn --shell /usr/sbin/nologin cairn \
    && install -d -o cairn -g cairn -m 750 /var/lib/cairn
COPY --from=build /src/build/image/bin/cairnd /src/build/image/bin/cairn \
    /src/build/image/bin/cairn-fuse /usr/local/bin/
# umount(8) does not look in /usr/local for this program.
COPY --from=build /src/build/image/bin/umount.fuse.cairn /usr/sbin/
COPY deploy/image/cairn-entrypoint deploy/image/cairn-caught-up deploy/image/cairn-sidecar \
    deploy/image/cairn-backed-up /usr/local/bin/

# The data is in a subdirectory, because the root of a volume may belong to root and hold lost+found.
# cairnd refuses to listen on these addresses without TLS or CAIRN_INSECURE=yes. With TLS,
# cairn-entrypoint extends them to IPv6 if the container has it.
ENV CAIRN_DATA=/var/lib/cairn/data CAIRN_LISTEN=0.0.0.0:7400 CAIRN_HTTP=0.0.0.0:7480
# Numeric, so that Kubernetes can verify runAsNonRoot.
USER 7400:7400
VOLUME /var/lib/cairn
EXPOSE 7400 7480
HEALTHCHECK --interval=10s --timeout=10s --start-period=60s CMD ["cairn-caught-up"]
ENTRYPOINT ["cairn-entrypoint"]
