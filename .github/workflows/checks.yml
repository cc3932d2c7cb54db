# Runs the parts of .ci/run in groups. A new part needs a place in the matrix.
name: checks

on:
  push:
  pull_request:

permissions:
  contents: read

jobs:
  run:
    name: ${{ matrix.parts }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        parts:
          - format quick tiers mutants lints house
          - cluster
          - alone compat slow
          - behaviour python life
          - javascript console deploy
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      # full.yml prepares its runner in the same way.
      - run: rustup update stable --no-self-update
      - uses: actions/setup-node@v6
        with:
          node-version: "20"
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          cache: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
          post-cleanup: none
      # In a user namespace, root has no special rights to the files of other users. So root gets the checkout.
      - name: Allow user namespaces
        run: |
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
          sudo chown -R root: .
          chmod o+x "$HOME"
      # The script calls apt-get, so it runs as root.
      - name: .ci/run
        run: sudo env "PATH=$PATH" "RUSTUP_HOME=$HOME/.rustup" .ci/run ${{ matrix.parts }}
