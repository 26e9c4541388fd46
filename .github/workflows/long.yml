# Every part named long-*, one job each: those of `make long`, and those that only `make check-all` includes.
name: Long tests

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: long-${{ github.ref }}

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: List the parts
        id: list
        shell: bash # sets pipefail, so an empty list fails
        run: |
          parts=$(make long-status | grep -o '^long-[^ ]*' | jq --raw-input --null-input --compact-output '[inputs]')
          echo "parts=$parts" >> "$GITHUB_OUTPUT"

  part:
    needs: list
    strategy:
      fail-fast: false
      max-parallel: 10 # leaves runners for pull requests
      matrix:
        target: ${{ fromJSON(needs.list.outputs.parts) }}
    uses: ./.github/workflows/make.yml
    with:
      target: ${{ matrix.target }}
      search-factor: 4
      timeout-minutes: 180 # packages, the builds, and the limit of a part: 20 minutes times the factor
