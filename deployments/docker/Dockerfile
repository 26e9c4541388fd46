# One image for a node (agent and PostgreSQL) and for the pooler. Context: the project's folder.
#
#   docker compose build                             compiles here
#   PGDBA_BINARY=prebuilt docker compose build       takes build/image/pgdba, as the tests do
#   PG_MAJOR=16 docker compose build                 PostgreSQL 16 from the PostgreSQL project's package archive (not tested)
ARG BASE_IMAGE=debian:trixie-slim
# Empty, or `prebuilt`.
ARG PGDBA_BINARY=

# The legacy builder, which Compose 5 uses without buildx, runs unused stages too. So the two alternatives have only
# ONBUILD steps, which run in the stage `binary`, and the compiler's image is named only if it is needed.
FROM ${BASE_IMAGE} AS prebuilt
ONBUILD COPY build/image/pgdba /pgdba

FROM ${PGDBA_BINARY:-gcc:16-trixie} AS compiled
ONBUILD RUN echo 'deb http://deb.debian.org/debian trixie-backports main' > /etc/apt/sources.list.d/backports.list \
 && apt-get update && apt-get install -y --no-install-recommends cmake/trixie-backports ninja-build libboost-json-dev libssl-dev \
      libutf8proc-dev libpq-dev libyaml-cpp-dev libcli11-dev libfmt-dev libspdlog-dev libabsl-dev libldap-dev \
 && rm -rf /var/lib/apt/lists/*
ONBUILD COPY CMakeLists.txt CMakePresets.json /src/
ONBUILD COPY cmake /src/cmake
ONBUILD COPY src /src/src
ONBUILD COPY sim /src/sim
ONBUILD COPY deployments/monitoring /src/deployments/monitoring
# The image's compiler and libraries can be newer than the tested ones, so a warning is not an error.
ONBUILD RUN cd /src && cmake --preset release -DPGDBA_TESTS=OFF -DPGDBA_WERROR=OFF && cmake --build --preset release --target pgdba \
 && install -s build/release/bin/pgdba /pgdba

FROM ${PGDBA_BINARY:-compiled} AS binary

FROM ${BASE_IMAGE}
ARG PG_MAJOR=17
# A second version, for `pgdba cluster upgrade`.
ARG PG_NEXT=
# No cluster of Debian's; the compiler behind PostgreSQL's JIT would be half of the image, and JIT is off without it.
RUN groupadd -r -g 999 postgres && useradd -r -u 999 -g postgres -d /var/lib/postgresql -s /bin/bash postgres \
 && mkdir -p /etc/postgresql-common && echo 'create_main_cluster = false' > /etc/postgresql-common/createcluster.conf \
 && apt-get update && apt-get install -y --no-install-recommends tini libpq5 postgresql-common \
 && if [ "$(apt-cache policy postgresql-$PG_MAJOR | sed -n 's/.*Candidate: //p')" = "" ] || [ -n "$PG_NEXT" ]; then \
      apt-get install -y --no-install-recommends ca-certificates && /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y; fi \
 && apt-get install -y --no-install-recommends postgresql-$PG_MAJOR ${PG_NEXT:+postgresql-$PG_NEXT} pgbackrest ca-certificates \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/* /usr/share/doc /usr/share/man /usr/share/locale \
      /usr/lib/postgresql/*/lib/bitcode /usr/lib/postgresql/*/lib/llvmjit* /usr/lib/*/libLLVM* \
 && install -d -o postgres -g postgres -m 0700 /var/lib/postgresql /run/pgdba /backup /var/lib/pgdba-secrets \
 && install -d -o postgres -g postgres /run/postgresql
COPY --from=binary /pgdba /usr/local/bin/pgdba
COPY deployments/docker/entrypoint.sh /usr/local/bin/entrypoint
COPY deployments/docker/healthy.sh /usr/local/bin/healthy
ENV PG_BIN=/usr/lib/postgresql/${PG_MAJOR}/bin LANG=C.UTF-8
USER postgres
EXPOSE 5432 8008 6432
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/bin/tini", "--", "/usr/local/bin/entrypoint"]
CMD ["node"]
