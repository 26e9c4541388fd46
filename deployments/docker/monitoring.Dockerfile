# Prometheus and PostgreSQL's exporter from Debian's packages, for the profile `monitoring`. Context: the project's folder.
ARG BASE_IMAGE=debian:trixie-slim
FROM ${BASE_IMAGE}
RUN apt-get update && apt-get install -y --no-install-recommends prometheus prometheus-postgres-exporter postgresql-client \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/* /usr/share/doc /usr/share/man /usr/share/locale \
 && install -d -o prometheus -g prometheus -m 0700 /run/monitoring /var/lib/monitoring/data /var/lib/monitoring/secret
COPY --chown=prometheus deployments/docker/monitoring.sh /usr/local/bin/monitoring
USER prometheus
EXPOSE 9090 9187
ENTRYPOINT ["/usr/local/bin/monitoring"]
