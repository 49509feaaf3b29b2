# The program for compose.yaml in a release's folder. It comes from the archive for Docker's processor.
FROM scratch AS program-amd64
ADD outbox-*-linux-x86_64.tar.gz /

FROM scratch AS program-arm64
ADD outbox-*-linux-arm64.tar.gz /

FROM program-${TARGETARCH} AS program

FROM gcr.io/distroless/cc-debian12:nonroot
COPY --from=program /outbox /usr/local/bin/outbox
ENTRYPOINT ["outbox"]
