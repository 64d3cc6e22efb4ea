# A tag such as v0.3.0 makes a release. A run that is started by hand builds the same files, and
# publishes nothing.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: scripts/x release version "$TAG"
        env:
          TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}

  gate:
    needs: version
    uses: ./.github/workflows/gate.yml

  # Each architecture has its own machine: the profile-guided build runs the program.
  build:
    name: ${{ matrix.step }} on ${{ matrix.runner }}
    needs: version
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        include:
          - { step: packages, runner: ubuntu-24.04 }
          - { step: packages, runner: ubuntu-24.04-arm }
          - { step: packages, runner: macos-15-intel }
          - { step: packages, runner: macos-15 }
          - { step: images, runner: ubuntu-24.04 }
          - { step: images, runner: ubuntu-24.04-arm }
          - { step: chart, runner: ubuntu-24.04 }
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: scripts/x release ${{ matrix.step }} target/packages
        env:
          DEBFULLNAME: ${{ vars.DEBFULLNAME }}
          DEBEMAIL: ${{ vars.DEBEMAIL }}
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.step }}-${{ matrix.runner }}
          # Not the bare program and its checksums, which have the same names on each platform.
          path: target/packages/netdb?*
          if-no-files-found: error

  publish:
    if: github.event_name == 'push'
    needs: [gate, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          path: target/packages
          merge-multiple: true
      - run: scripts/x release publish target/packages
        env:
          GH_TOKEN: ${{ github.token }}
