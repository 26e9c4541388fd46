# The metadata of the .deb and the .rpm. tools/package stages the files and the scripts in $WORK, and sets the other variables.
set(CPACK_CMAKE_GENERATOR Ninja)
set(CPACK_INSTALLED_DIRECTORIES "$ENV{WORK}/stage;/")
set(CPACK_PACKAGE_DIRECTORY "$ENV{WORK}/output")
set(CPACK_PACKAGE_FILE_NAME pgdba)
set(CPACK_PACKAGING_INSTALL_PREFIX /)
set(CPACK_PACKAGE_NAME pgdba)
set(CPACK_PACKAGE_VERSION "$ENV{VERSION}")
set(CPACK_PACKAGE_VENDOR "pgdba's developers")
set(CPACK_PACKAGE_CONTACT "pgdba's developers <pgdba@localhost>")
set(CPACK_PACKAGE_DESCRIPTION_SUMMARY "PostgreSQL cluster with automatic failover")
set(CPACK_PACKAGE_DESCRIPTION "HA agent, cluster launcher, pooler and command-line tool in one program, for
unmodified PostgreSQL and etcd. Compatible with Patroni's configuration, REST
API and etcd keys. Installing the package does not start any service.")

set(servers postgresql)
foreach(major RANGE 19 13 -1)
  string(APPEND servers " | postgresql-${major}")
endforeach()
set(CPACK_DEBIAN_PACKAGE_ARCHITECTURE "$ENV{ARCHITECTURE}")
set(CPACK_DEBIAN_PACKAGE_SECTION database)
set(CPACK_DEBIAN_PACKAGE_DEPENDS "$ENV{LIBRARIES}, ${servers}, etcd-server")
set(CPACK_DEBIAN_PACKAGE_RECOMMENDS pgbackrest)
set(CPACK_DEBIAN_PACKAGE_SUGGESTS "docker.io, etcd-client, prometheus, prometheus-postgres-exporter")
set(CPACK_DEBIAN_PACKAGE_CONTROL_EXTRA "$ENV{WORK}/preinst;$ENV{WORK}/postinst;$ENV{WORK}/postrm")
set(CPACK_DEBIAN_PACKAGE_CONTROL_STRICT_PERMISSION ON)
set(CPACK_DEBIAN_COMPRESSION_TYPE xz)

# rpmbuild derives the required libraries from the program. Red Hat's repositories have no etcd, and a witness needs no PostgreSQL.
set(CPACK_RPM_PACKAGE_ARCHITECTURE "$ENV{ARCHITECTURE}")
set(CPACK_RPM_PACKAGE_LICENSE "MIT AND Apache-2.0 AND BSD-3-Clause AND BSL-1.0 AND CC0-1.0 AND Unicode-DFS-2015")
set(CPACK_RPM_PACKAGE_GROUP Unspecified)
set(CPACK_RPM_PACKAGE_DESCRIPTION "${CPACK_PACKAGE_DESCRIPTION}")
set(CPACK_RPM_PACKAGE_SUGGESTS "etcd, pgbackrest")
set(CPACK_RPM_PACKAGE_AUTOREQ yes)
set(CPACK_RPM_PACKAGE_RELOCATABLE OFF)
set(CPACK_RPM_POST_INSTALL_SCRIPT_FILE "$ENV{WORK}/post")
set(CPACK_RPM_POST_UNINSTALL_SCRIPT_FILE "$ENV{WORK}/postun")
set(CPACK_RPM_CHANGELOG_FILE "$ENV{WORK}/changelog")
set(CPACK_RPM_COMPRESSION_TYPE xz)
set(CPACK_RPM_EXCLUDE_FROM_AUTO_FILELIST_ADDITION /usr/lib/systemd /usr/lib/systemd/system /usr/share/man /usr/share/man/man1
  /usr/share/bash-completion /usr/share/bash-completion/completions /usr/share/zsh /usr/share/zsh/site-functions
  /usr/share/fish /usr/share/fish/vendor_completions.d)
set(CPACK_RPM_SPEC_MORE_DEFINE "%define _build_id_links none
%define __os_install_post %{nil}
Recommends: postgresql-server
Packager: ${CPACK_PACKAGE_CONTACT}")
