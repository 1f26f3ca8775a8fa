name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 3 * * 1'
  workflow_dispatch:
    inputs:
      current-consul:
        description: Test beside the newest Consul, as the weekly run does
        type: boolean

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          # The tests of upgrades run earlier releases from their commits, and are skipped without them.
          fetch-depth: 0
          persist-credentials: false

      # Without CONSUL_BIN, .ci/run fetches Debian's Consul 1.8.7.
      - name: Get the newest Consul
        if: github.event_name == 'schedule' || inputs.current-consul
        run: |
          docker cp "$(docker create hashicorp/consul:latest):/bin/consul" "$RUNNER_TEMP/consul"
          "$RUNNER_TEMP/consul" version
          echo CONSUL_BIN=/runner/consul >> "$GITHUB_ENV"

      # .ci/run needs Debian, root, and the Go of the test clients. Network namespaces and systemd-nspawn need --privileged.
      - name: Run .ci/run
        run: |
          go=$(sed -n 's/^go //p' test/clients/programs/go/go.mod)
          docker run --rm --init --privileged --shm-size=1g --env CI --env CONSUL_BIN \
            --volume "$PWD:/grapevine" --volume "$RUNNER_TEMP:/runner:ro" --workdir /grapevine \
            "golang:$go-bookworm" bash -c 'git config --global --add safe.directory /grapevine && .ci/run'
