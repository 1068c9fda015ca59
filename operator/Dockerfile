# The operator of Sorcha networks: a static program and CA roots, nothing else. From the top of the clone:
#
#   docker build -f operator/Dockerfile -t sorcha-operator:0.5.0 .
#
# `cargo xtask image operator` makes the same without a container engine.
FROM rust:1.100-slim-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates gcc libc6-dev
WORKDIR /src
COPY . .
RUN RUSTFLAGS='-C target-feature=+crt-static' cargo build --locked --profile image \
      --target "$(rustc --print host-tuple)" --package sorcha-operator --bin sorcha-operator

FROM scratch
COPY --from=build /src/target/*-linux-gnu/image/sorcha-operator /sorcha-operator
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
ENV PATH=/ SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt
USER 65532:65532
EXPOSE 7461
ENTRYPOINT ["/sorcha-operator"]
CMD ["run"]
