# Runs each test that the table of scripts/x marks as nightly, on a machine of its own.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      tests: ${{ steps.list.outputs.tests }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - id: list
        run: |
          tests=$(scripts/x nightly --json)
          echo "tests=$tests" >>"$GITHUB_OUTPUT"

  test:
    name: ${{ matrix.test }}
    needs: list
    runs-on: ubuntu-24.04
    # The most that GitHub allows.
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        test: ${{ fromJSON(needs.list.outputs.tests) }}
    steps:
      - uses: actions/checkout@v7
        with:
          # The tests of upgrades build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - run: .ci/hosted test "$TEST"
        env:
          TEST: ${{ matrix.test }}
