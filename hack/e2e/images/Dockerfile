# The client of the end-to-end tests. `devcluster image` builds its final stage.
FROM golang:1.26.8@sha256:6c2a5538f964f1c82f97ad14988bf05de100d922d159d0e398b54c7b0ca0c6c9 AS build
WORKDIR /src
COPY . .
RUN cd hack/e2e && CGO_ENABLED=0 go build -trimpath -o /out/e2e-client ./images/e2e-client
RUN cd hack/devcluster/programs && CGO_ENABLED=0 go build -o /out/etcdctl go.etcd.io/etcd/etcdctl/v3

FROM scratch
COPY --from=build /out/e2e-client /e2e-client
COPY --from=build /out/etcdctl /etcdctl
USER 65532:65532
EXPOSE 8080
ENTRYPOINT ["/e2e-client"]
