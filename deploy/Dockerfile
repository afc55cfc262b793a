# The program and the few libraries that it is linked with, and `sleep` for the Helm chart: no shell, not root.
#
#     docker build -f deploy/Dockerfile -t alluvium .
#
# The image is for the processor that builds it. The context must include .cargo, which adds the profile to the build, and sets the
# allocator's page size for ARM.
ARG BUILD_IMAGE=docker.io/library/rust:1.100-bookworm
FROM ${BUILD_IMAGE} AS build
WORKDIR /source
COPY . .
# COPY keeps modification times. Cargo would take the cached build of another clone for that of older files.
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/source/target,sharing=locked \
    find . -path ./target -prune -o -type f -exec touch {} + \
    && cargo build --release --locked --bin alluvium && cp target/release/alluvium /alluvium
RUN mkdir -p /image/bin /image/tmp /image/etc/ssl/certs /mounts/data /mounts/all-secrets /mounts/secrets/cluster /mounts/secrets/store \
    /mounts/audit /mounts/access /mounts/secrets/clients /mounts/secrets/gateway /mounts/secrets/authorities /mounts/secrets/store-log \
    /mounts/secrets/store-pages /mounts/secrets/store-compute /mounts/secrets/store-control /mounts/secrets/encryption \
    /mounts/secrets/postgres /mounts/secrets/api /mounts/secrets/store-root /mounts/secrets/grafana && cp /alluvium /image/ \
    && cp /bin/sleep /image/bin/ && { ldd /alluvium && ldd /bin/sleep; } | grep -o '/[^ ]*' | xargs -I{} cp --parents -L {} /image/ \
    && cp /etc/ssl/certs/ca-certificates.crt /image/etc/ssl/certs/ \
    && chmod 1777 /image/tmp

FROM scratch
COPY --from=build /image /
COPY deploy/packages/EPSG-NOTICE /
# Docker gives a new volume the owner of its mount point in the image, and root if the image lacks that path.
COPY --from=build --chown=10001:10001 /mounts /
USER 10001:10001
ENTRYPOINT ["/alluvium"]
# Each check starts the program, at about 30 ms of CPU. `--start-interval` would need Docker 25.
HEALTHCHECK --interval=30s --timeout=3s --start-period=60s CMD ["/alluvium", "ctl", "health", "--api", "http://127.0.0.1:8432"]
