# Builds the image of `./run image` on any system that has docker or podman:
#
#     docker build -t gossamer:dev -f Containerfile .
#
# docs/install/docker.md shows how to run the demo in it. BASE must be a Debian 12.
ARG BASE=debian:12

FROM ${BASE} AS build
WORKDIR /src
COPY . .
# The archive has one layer, which becomes the root directory of the next stage.
RUN ./run image && mkdir /archive /image && \
    tar -xf build-dist/gossamer-image.tar -C /archive && tar -xpf /archive/*.tar -C /image

FROM scratch
COPY --from=build /image/ /
LABEL org.opencontainers.image.title=gossamer org.opencontainers.image.licenses=Apache-2.0 \
    org.opencontainers.image.description="A service mesh in one binary, without a control plane"
ENV PATH=/usr/sbin:/usr/bin:/bin
ENTRYPOINT ["gossamer"]
