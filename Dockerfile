FROM rust:1.100-bookworm AS build
# librdkafka, SQLite and zstd are built from source. OpenSSL is that of Debian.
RUN apt-get update \
    && apt-get install -y --no-install-recommends cmake g++ libssl-dev make pkg-config python3 \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
# The profile of Cargo. Published images have `packaged`, which takes much longer.
ARG PROFILE=release
# Compilers at once; `default` starts one for each core. Two fit into a machine with 4 GiB.
ARG JOBS=2
# target/ is a cache mount and not part of the image, so this step also copies the binary out of it. Compose builds
# several services at once, which the locks let take turns. tests/long/image runs this step without Docker.
RUN --mount=type=cache,sharing=locked,target=/usr/local/cargo/registry \
    --mount=type=cache,sharing=locked,target=/usr/local/cargo/git \
    --mount=type=cache,sharing=locked,target=/src/target \
    CARGO_INCREMENTAL=0 cargo build --profile "$PROFILE" --jobs "$JOBS" --locked --package geoclaim-cli --bin geoclaim \
    && packaging/licenses \
    && strip --strip-debug -o geoclaim "target/$PROFILE/geoclaim"

FROM debian:bookworm-slim
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates gdal-bin libssl3 tini \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --system --uid 10001 --no-create-home --shell /usr/sbin/nologin geoclaim \
    && install --directory --owner=10001 --mode=0755 /out
COPY --from=build /src/geoclaim /usr/local/bin/geoclaim
COPY --from=build /src/LICENSE-* /usr/share/doc/geoclaim/
# A numeric user id lets Kubernetes verify runAsNonRoot.
USER 10001
WORKDIR /out
# After SIGTERM, a consumer finishes the records in flight, commits and ends. As the first process of a container, it would not
# receive signals while it starts.
ENTRYPOINT ["tini", "--", "geoclaim"]
CMD ["--help"]
