# CGO_ENABLED=0 go build -C docs/start/web && docker build -t web:example docs/start/web
FROM scratch
COPY web /web
USER 65532:65532
ENTRYPOINT ["/web"]
