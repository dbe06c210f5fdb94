name: Set up
description: Installs Node, Java, Python, the programs that the tests use, and the packages.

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
    - uses: actions/setup-python@v6
      with:
        python-version-file: .python-version
    # The runner's image has Chromium and a compiler.
    - shell: bash
      run: |
        sudo apt-get update -qq
        sudo DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
          age fish jq kcat maven prometheus shellcheck tmux zsh zstd \
          krb5-admin-server krb5-kdc krb5-user libkrb5-dev libsasl2-modules-gssapi-mit
    - shell: bash
      run: npm ci
