# An image with the program and its licences. Build it in the top directory of the repository:
#   docker build -f deploy/docker/Dockerfile -t quorate .
# Run a node whose directory is ./alice, with quorate.toml, genesis.toml and keys (docs/operate/one-organisation.md):
#   docker run --user "$(id -u):$(id -g)" -v "$PWD/alice:/data" quorate node init
#   docker run --user "$(id -u):$(id -g)" -v "$PWD/alice:/data" -p 7238:7238/tcp -p 7238:7238/udp quorate
FROM rust:1.95-bookworm AS build
# Makes cargo use the Rust of this image. Otherwise it would install the newest stable Rust, as
# rust-toolchain.toml demands.
ENV RUSTUP_TOOLCHAIN=$RUST_VERSION
WORKDIR /src
COPY . .
RUN archive=$(deploy/release.sh) && mkdir /release && tar -xzf "$archive" -C /release --strip-components=1

FROM gcr.io/distroless/cc-debian12:nonroot
COPY --from=build /release/bin/quorate /usr/local/bin/quorate
COPY --from=build /release/LICENSE-APACHE /release/LICENSE-MIT /usr/share/doc/quorate/
WORKDIR /data
VOLUME /data
EXPOSE 7238/tcp 7238/udp
ENTRYPOINT ["/usr/local/bin/quorate"]
CMD ["node", "run", "--dir", "/data"]
