name: Set up
description: Installs Node, Java, the programs that the tests use, and the packages.

runs:
  using: composite
  steps:
    - uses: actions/setup-node@v5
      with:
        node-version: 26
        cache: npm
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 25
    # The runner's image has Chromium, pip and a compiler.
    - shell: bash
      run: |
        sudo apt-get update -qq
        sudo DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
          age fish jq kcat maven prometheus shellcheck tmux zsh zstd \
          krb5-admin-server krb5-kdc krb5-user libkrb5-dev libsasl2-modules-gssapi-mit
    - shell: bash
      run: npm ci
