# The checks, `npm test`, and each further tier that needs no lab, all as parallel jobs.
# `.ci/run` also has the tiers on Docker, Kubernetes and hosts.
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

env:
  # A tier that cannot run fails instead of being left out.
  KDR_TIERS: all

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/set-up
      - run: npm run check
      - run: npm run check:shell

  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/set-up
      - run: npm test

  plan:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      tiers: ${{ steps.list.outputs.tiers }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: List the tiers that need no lab
        id: list
        run: |
          node --input-type=module >> "$GITHUB_OUTPUT" <<'END'
          import { planTests } from './test/plan.mjs'
          const { stages, background = [] } = planTests(['rest'])
          const tiers = [stages, background].flat(3).filter(({ lab }) => lab === undefined)
          console.log(`tiers=${JSON.stringify(tiers.map(({ name }) => name))}`)
          END

  tier:
    needs: plan
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        tier: ${{ fromJSON(needs.plan.outputs.tiers) }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/set-up
      - name: Allow the user namespaces that Chromium's sandbox needs
        if: matrix.tier == 'pages'
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: npm run build
      - run: node test/run.mjs "$TIER"
        env:
          TIER: ${{ matrix.tier }}
