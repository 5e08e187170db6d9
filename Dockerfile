# The image of both the operator and the members: one static binary, nothing else, not root.
# Go compiles for the target platform, so `docker buildx build --platform linux/amd64,linux/arm64` needs no emulator.
FROM --platform=$BUILDPLATFORM golang:1.26.8@sha256:6c2a5538f964f1c82f97ad14988bf05de100d922d159d0e398b54c7b0ca0c6c9 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG TARGETARCH
RUN CGO_ENABLED=0 GOARCH=$TARGETARCH go build -trimpath -ldflags "-s -w" -o /out/raftsman ./cmd/raftsman

FROM scratch
COPY --from=build /out/raftsman /raftsman
USER 65532:65532
EXPOSE 2379 2380 2381 2382
ENTRYPOINT ["/raftsman"]
