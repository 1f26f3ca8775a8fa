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
      release:
        description: Also run every stage of .ci/release, as the weekly run does
        type: boolean

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  commands:
    runs-on: ubuntu-24.04
    outputs:
      list: ${{ steps.commands.outputs.list }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - id: commands
        env:
          RELEASE: ${{ github.event_name == 'schedule' || inputs.release }}
        run: |
          stages=$(if [ "$RELEASE" = true ]; then .ci/release --list; fi)
          list=$(jq -cn --arg stages "$stages" '[".ci/run", ".ci/release " + ($stages | split("\n"))[]]')
          echo "list=$list" >> "$GITHUB_OUTPUT"

  test:
    needs: commands
    name: ${{ matrix.command }}
    strategy:
      fail-fast: false
      matrix:
        command: ${{ fromJSON(needs.commands.outputs.list) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          # The tests of upgrades run earlier releases from their commits, and are skipped without them.
          fetch-depth: 0
          persist-credentials: false

      # Without CONSUL_BIN, the scripts fetch Debian's Consul 1.8.7.
      - name: Get the newest Consul
        if: github.event_name == 'schedule' || inputs.current-consul
        run: |
          docker cp "$(docker create hashicorp/consul:latest):/bin/consul" "$RUNNER_TEMP/consul"
          "$RUNNER_TEMP/consul" version
          echo CONSUL_BIN=/runner/consul >> "$GITHUB_ENV"

      # It installs Vault, Nomad and Prometheus.
      - name: Get micromamba
        if: matrix.command != '.ci/run'
        run: docker cp "$(docker create mambaorg/micromamba:2):/bin/micromamba" "$RUNNER_TEMP/micromamba"

      # The scripts need Debian, root, and the Go of the test clients. Network namespaces and systemd-nspawn need --privileged.
      # The container's own files are an overlay, which cannot hold the overlays of systemd-nspawn and Docker. So /tmp is a volume.
      - name: Run ${{ matrix.command }}
        env:
          COMMAND: ${{ matrix.command }}
        run: |
          go=$(sed -n 's/^go //p' test/clients/programs/go/go.mod)
          docker run --rm --init --privileged --shm-size=1g --volume /tmp --env CI --env CONSUL_BIN \
            --volume "$PWD:/grapevine" --volume "$RUNNER_TEMP:/runner:ro" --workdir /grapevine \
            "golang:$go-bookworm" bash -c "git config --system --add safe.directory '*' && PATH=\$PATH:/runner $COMMAND"
