# Runs one make target as root on Debian 12. The target installs its own packages.
#
# A `container:` job would not do: it exposes the host's Docker engine, which tools/docker-engine would then use, and its
# name server is on a loopback address, which the network namespaces of the tests cannot reach.
name: Make target

on:
  workflow_call:
    inputs:
      target:
        description: The make target
        type: string
        required: true
      search-factor:
        description: Multiplies the length of the random searches
        type: number
        default: 1
      timeout-minutes:
        description: The time limit of the job
        type: number
        default: 90

permissions:
  contents: read

jobs:
  make:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.timeout-minutes }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests build released commits, and the lint compares with .ci/checked-commit
          persist-credentials: false

      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-version: 2.9.0-0
          micromamba-binary-path: ${{ runner.temp }}/micromamba-bin/micromamba
          init-shell: none

      - name: Prepare the host
        run: |
          # The sanitizers of Debian 12 crash with more address randomization.
          sudo sysctl --write vm.mmap_rnd_bits=28
          # Debian trees and Docker images need the disk space.
          sudo rm -rf /usr/local/lib/android /usr/share/dotnet

      - name: Start Debian 12
        run: |
          options=(
            --privileged --cgroupns=host           # namespaces, mounts, systemd and nested Docker engines
            --init                                 # reaps the orphans of killed servers
            --tmpfs "/dev/shm:exec,size=10g"       # 1 GiB for each test process; tests run programs from there
            --volume /tmp --volume /var/tmp        # the upper directory of an overlay cannot be on an overlay
            --volume /root/.cache
            --volume "$GITHUB_WORKSPACE:/checkout:ro"
            --ulimit nofile=1048576
            --env CI=true --env LANG=C.UTF-8
          )
          docker run --detach --name tests "${options[@]}" debian:12 sleep infinity
          docker cp "$RUNNER_TEMP/micromamba-bin/micromamba" tests:/usr/local/bin/
          docker exec tests bash -euc '
            chmod 1777 /tmp /var/tmp
            # A container does not see the loop devices that the kernel creates later.
            for number in {0..31}; do [ -e "/dev/loop$number" ] || mknod "/dev/loop$number" b 7 "$number"; done
            apt-get update
            DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends ca-certificates make netbase
            # Git requires that root owns the clone.
            cp -a --no-preserve=ownership /checkout /pgdba
            /pgdba/tools/toolchain /usr/local
            # Development and sanitizer builds load the shared libraries of GCC 16.
            cp -P /usr/local/lib/pgdba-toolchain/lib/lib{stdc++,gcc_s,asan,ubsan,tsan}.so.* /usr/local/lib/ && ldconfig
            micromamba create --yes --prefix /opt/node --override-channels --channel conda-forge nodejs=26
            ln -s /opt/node/bin/{node,npm} /usr/local/bin/
          '

      - name: make ${{ inputs.target }}
        env:
          TARGET: ${{ inputs.target }}
          PGDBA_SEARCH_FACTOR: ${{ inputs.search-factor }}
        run: docker exec --env PGDBA_SEARCH_FACTOR --workdir /pgdba tests make "$TARGET"
