# The checks and the quick tests on each supported Node. `.ci/run` has the tiers that need labs.
name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        node: [20, 22, 24]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: ${{ matrix.node }}
          cache: npm
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 17
      - name: Install the programs that the tests use
        run: |
          sudo apt-get update -qq
          sudo apt-get install -y -qq --no-install-recommends age jq kcat libkrb5-dev maven prometheus shellcheck zstd
      - run: npm ci
      - run: npm run check
      - run: npm run check:shell
      - run: npm test
