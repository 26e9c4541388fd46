# The front door. `make help` lists what is here; every target does its own set-up and asks no question.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
MAKEFLAGS += --no-print-directory
.DEFAULT_GOAL := build
.PHONY: help build program up package dist install uninstall test test-full test-sim test-faults test-pooler test-servers test-released test-upgrade \
  test-docker test-sanitize lint long long-status check check-all peers compose-test compose-bench soak bench bench-limits format clean

JOBS ?= $(shell nproc)
ARGS ?=
POOLER_ARGS ?=
WAITS_ARGS ?=
PREFIX ?= /usr/local
DESTDIR ?=

help: ## Lists the targets
	@awk -F ':.*## ' '/^[a-z%-]+:.*## / {sub(/%/, "NAME", $$1); printf "  make %-13s %s\n", $$1, $$2}' Makefile

build: ## Builds bin/pgdba and bin/pgdba-sim (installs missing dependencies first)
	@tools/setup run
	@tools/build release pgdba pgdba-sim

program: ## Builds only bin/pgdba
	@tools/setup run
	@tools/build release

up: program ## Builds bin/pgdba, then starts a three-node cluster on this machine (ARGS="--nodes 5 …" goes to pgdba up)
	@. tools/environment; bin/pgdba up $(ARGS)

package: program ## Builds a Debian package for this machine's release: build/pgdba_….deb
	@tools/package deb

dist: ## Builds archives, .deb and .rpm packages for any current Linux on x86-64 and ARM64: build/dist (needs Debian 12)
	@tools/setup dist
	@tools/dist $(ARGS)

# Builds only what is not there: `sudo make install` after `make` leaves no file of root's in build/.
install: ## Installs the built files under PREFIX (/usr/local), prefixed with DESTDIR
	@[ -x bin/pgdba ] || $(MAKE) program
	@tools/package install "$(PREFIX)" "$(DESTDIR)"

uninstall: ## Removes the installed files; keeps clusters and their data
	@tools/package remove "$(PREFIX)" "$(DESTDIR)"

# The runner needs Python, which `tools/setup test` installs. It installs the packages of further suites itself.
RUN_SUITES = tools/setup test && . tools/environment && JOBS=$(JOBS) "$$PGDBA_PYTHON" tools/test

test: ## Unit tests, the simulator, and the main features on real PostgreSQL and etcd; needs no root, Docker or network
	@$(RUN_SUITES) quick

test-full: ## What CI runs: the target test and the suites below except test-sanitize, together
	@$(RUN_SUITES) full

test-sim: ## Simulator seeds through poolers and with transaction recovery
	@$(RUN_SUITES) sim

test-faults: ## Clusters under crashes, freezes, full disks and operator errors
	@$(RUN_SUITES) faults

test-pooler: ## The pooler: protocol, authentication, TLS, load and client drivers (needs the npm registry)
	@$(RUN_SUITES) pooler

test-servers: ## Clusters of several servers, and the package (needs root)
	@$(RUN_SUITES) servers

test-released: ## The stored state and the interfaces of released versions (needs root)
	@$(RUN_SUITES) released

test-upgrade: ## Major upgrades of PostgreSQL (needs micromamba)
	@$(RUN_SUITES) upgrade

test-docker: ## The Docker Compose deployment (needs a Docker engine, or root to start one)
	@$(RUN_SUITES) docker

test-sanitize: ## Unit tests and fuzz corpora of the directories without I/O, under ASan and UBSan
	@$(RUN_SUITES) sanitize

lint: ## clang-format, clang-tidy, flake8 and mypy on new code; compiles each changed file alone
	@$(RUN_SUITES) lint

long: ## Everything that is too slow for CI; takes many hours, and skips the parts that have passed with the same sources
	@$(RUN_SUITES) long

long-status: ## The last result, commit and time of each part of the targets long and check-all
	@. tools/environment; "$$PGDBA_PYTHON" tools/test long-status

long-%: ## One part of the targets long and check-all; the target long-status lists the names
	@$(RUN_SUITES) $@

check: ## The inner loop: development build, unit and golden tests, 500 simulator seeds
	@$(RUN_SUITES) check

check-all: ## Before a release: clang 22, ThreadSanitizer, Debian 13's libraries, real Patroni 4, all long tests
	@$(RUN_SUITES) check-all

peers: ## Black-box tests against Patroni 4.0.7 and others from a Debian 13 tree (about 1 GB, root)
	@$(RUN_SUITES) peers

compose-test: ## All tests of the Docker Compose deployment, including the long ones
	@$(RUN_SUITES) docker long-docker

compose-bench: ## Failover times in containers, compared with Patroni 4.0 and PgBouncer 1.24 from Debian's packages (half an hour)
	@tools/setup all
	@tools/build release
	@engine=$$(mktemp -d); trap 'tools/docker-engine stop $$engine' EXIT; tools/docker-engine start $$engine; \
	  tools/docker-engine exec $$engine tools/docker-images packages; tools/docker-engine exec $$engine /usr/bin/python3 bench/compose.py $(ARGS)

soak: ## An hour of random traffic through the pooler, checking every response and memory use (ARGS="--minutes 10 --load 0.2 …")
	@tools/setup test
	@tools/build release
	@/usr/bin/python3 tests/soak.py $(ARGS)

bench: ## Compares failover times with Patroni 4.0.7 and pooler overhead with PgBouncer 1.24.1 (root, an hour)
	@tools/setup all
	@tools/build release
	@tools/debian-tree 13 --packages "peers valgrind" > /dev/null
	@code=0; /usr/bin/python3 bench/run.py $(ARGS) || code=$$?; /usr/bin/python3 bench/waits.py $(WAITS_ARGS) || code=$$?; \
	/usr/bin/python3 bench/pooler.py $(POOLER_ARGS) || code=$$?; exit $$code

bench-limits: ## Checks the time limits in bench/limits/ on an idle machine (ARGS="pooler." selects names by prefix)
	@tools/setup all
	@tools/build release --tests
	@/usr/bin/python3 bench/time_limits.py $(ARGS)

format: ## Formats the C++ files that the target lint checks
	@tools/setup lint
	@tools/lint --format

clean: ## Deletes build output; keeps clusters and their data
	@rm -rf build bin
