# A Callboard node. The image also contains callboard-connect and callboard-operator; select one with `--entrypoint`.
#
#   docker build -f docker/Dockerfile -t callboard .                       compiles from source
#   docker build -f docker/Dockerfile -t callboard --build-arg BINARY=given .   uses the binaries in target/docker
#
# Every base image is a build argument, so you can use a private registry or a local image. Requires BuildKit.
ARG BASE=debian:bookworm-slim
ARG RUST_BASE=rust:1.100-bookworm
ARG BINARY=source
# The image that provides the CA bundle. It must contain the bundle or be able to install it with apt. Default: BASE.
ARG CERTIFICATES_BASE=

FROM ${RUST_BASE} AS source
WORKDIR /src
COPY . .
# The commit that `callboard version` prints. The build context has no Git directory.
ARG CALLBOARD_COMMIT=
RUN cargo build --profile dist --locked -p callboard-cli && mkdir /out && cp target/dist/callboard /out/
# A separate build keeps the brokers' clients from turning on features of the node's dependencies.
RUN cargo build --profile dist --locked -p callboard-connect && cp target/dist/callboard-connect /out/
RUN cargo build --profile dist --locked -p callboard-operator && cp target/dist/callboard-operator /out/

FROM scratch AS given
COPY target/docker/callboard* /out/

FROM ${BINARY} AS binary

# Debian's slim images have no CA certificates. The node needs them for token issuers, collectors and managed databases.
# Connectors need them for brokers.
FROM ${CERTIFICATES_BASE:-$BASE} AS certificates
RUN test -s /etc/ssl/certs/ca-certificates.crt || \
    (apt-get update && apt-get install --yes --no-install-recommends ca-certificates)

FROM ${BASE}
COPY --from=certificates /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
# The image needs no shell and no /etc/passwd entry: a numeric user id owns the data.
COPY --from=binary /out/ /usr/local/bin/
COPY --chown=65532:65532 docker/data /data
USER 65532:65532
VOLUME /data
# The gateway, admin (health and metrics) and peer ports. EXPOSE does not publish them.
EXPOSE 7070 7071 7072
# The webhook and admin ports of callboard-connect.
EXPOSE 7073 7074
ENV CALLBOARD__NODE__DATA=/data \
    CALLBOARD__LISTEN__GATEWAY=0.0.0.0:7070 \
    CALLBOARD__LISTEN__ADMIN=0.0.0.0:7071 \
    CALLBOARD__LISTEN__PEER=0.0.0.0:7072 \
    CALLBOARD_CONNECT_LISTEN=0.0.0.0:7073 \
    CALLBOARD_CONNECT_ADMIN_LISTEN=0.0.0.0:7074 \
    CALLBOARD_SERVER=127.0.0.1:7070
HEALTHCHECK --interval=2s --timeout=2s --start-period=30s --retries=5 \
    CMD ["callboard", "health", "--service", "readiness", "--timeout", "1s"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["callboard"]
CMD ["serve"]
