# SPDX-License-Identifier: Apache-2.0
# kilnd and the commands.  From the top of the tree: docker build -f packaging/docker/Dockerfile -t kiln .
FROM gcc:16 AS build
RUN apt-get update && apt-get install -y --no-install-recommends make patchelf
WORKDIR /source
COPY . .
RUN make deps && BUNDLE_LIBRARIES=1 sh packaging/bundle.sh /opt/kiln && test -x /opt/kiln/kilnd
RUN install -m 644 LICENSE /opt/kiln/ && install -m 755 packaging/docker/form_cluster.sh /opt/kiln/

# It must be no older than the Debian of the first image.
FROM debian:13-slim
# The command loads these for S3.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates libcurl4t64 libexpat1 && \
    rm -rf /var/lib/apt/lists/*
COPY --from=build /opt/kiln /opt/kiln
RUN useradd --system --user-group kilnd && \
    install -d -m 700 -o kilnd -g kilnd /var/lib/kilnd /var/lib/kiln-formed /var/lib/kiln-ca /var/lib/kiln-tls
ENV PATH=/opt/kiln:$PATH
USER kilnd
VOLUME /var/lib/kilnd
EXPOSE 7379 17379
CMD ["kilnd", "--help"]
