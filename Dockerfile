# Release images for linux/amd64 and linux/arm64. See docs/install.md.
#   docker build --target flower -t localhost/flower:0.7.0 .
#   docker build --target flower-operator -t localhost/flower-operator:0.7.0 .

ARG RUST_IMAGE=docker.io/library/rust:1.100.1-trixie
ARG RUNTIME_IMAGE=docker.io/library/debian:trixie-slim

FROM ${RUST_IMAGE} AS build
ARG TARGETARCH
# Additional arguments for `cargo build`.
ARG CARGO_ARGS=""
WORKDIR /src
COPY . .
# The optimization profile is optional; `cargo e2e pgo` records it.
# Cargo goes by modification times, which COPY keeps, and another checkout may have filled the cache.
RUN --mount=type=cache,id=flower-registry-${TARGETARCH},target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,id=flower-target-${TARGETARCH},target=/src/target,sharing=locked \
    if [ -f .cargo/flower.profdata ]; then \
        set -- --config .cargo/pgo.toml \
            --config 'build.rustflags=["-Cprofile-use=/src/.cargo/flower.profdata"]'; \
    fi \
    && find . -path ./target -prune -o -type f -exec touch {} + \
    && cargo build --locked --release --config .cargo/release.toml "$@" ${CARGO_ARGS} \
        --bins -p flower-node -p flower-operator \
    && install -D --strip -t /out target/release/flower target/release/flower-operator \
    && e2e/suites/packaging/licences flower-node >/out/flower.txt \
    && e2e/suites/packaging/licences flower-operator >/out/flower-operator.txt

FROM ${RUNTIME_IMAGE} AS runtime
LABEL org.opencontainers.image.version="0.7.0" \
      org.opencontainers.image.licenses="Apache-2.0"
RUN install -d -o 65532 -g 65532 /var/lib/flower
COPY LICENSE /usr/share/doc/flower/
USER 65532:65532

FROM runtime AS flower-operator
LABEL org.opencontainers.image.title="Flower operator"
COPY --from=build /out/flower-operator /usr/bin/flower-operator
COPY --from=build /out/flower-operator.txt /usr/share/doc/flower/THIRD-PARTY-LICENSES.txt
ENTRYPOINT ["/usr/bin/flower-operator"]

FROM runtime AS flower
LABEL org.opencontainers.image.title="Flower"
# The public CAs, for backup stores behind HTTPS.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /usr/share/doc/ca-certificates/copyright /usr/share/doc/ca-certificates/
COPY --from=build /out/flower /usr/bin/flower
COPY --from=build /out/flower.txt /usr/share/doc/flower/THIRD-PARTY-LICENSES.txt
EXPOSE 7700 7701 7702
ENTRYPOINT ["/usr/bin/flower"]
