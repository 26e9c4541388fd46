# The suites of `make test-full` and `make test-sanitize`, one job each.
name: Tests

on:
  push:
  pull_request:

permissions:
  contents: read

concurrency:
  group: tests-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  suite:
    strategy:
      fail-fast: false
      matrix:
        target: [test, test-sim, test-faults, test-pooler, test-servers, test-released, test-upgrade, test-docker, test-sanitize, lint]
    uses: ./.github/workflows/make.yml
    with:
      target: ${{ matrix.target }}
