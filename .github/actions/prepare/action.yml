name: Prepare
description: Installs what the scripts expect in a Debian container with rustup, and cannot install themselves.

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        # The checkout belongs to another user. Without this, a release build would not know its commit.
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        rustup toolchain install
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    # Debian 12 has older versions.
    - shell: bash
      run: |
        micromamba create -y -q -p /opt/languages -c conda-forge nodejs=26 python=3.15 pip
        ln -s /opt/languages/bin/{node,npm,npx,python3} /usr/local/bin/
