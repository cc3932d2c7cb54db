# Runs one part of .ci/full. A part that needs a quiet machine may miss its bounds on a hosted runner.
name: full
run-name: .ci/full ${{ inputs.part }}

on:
  workflow_dispatch:
    inputs:
      part:
        description: One part of .ci/full, such as upgrades or seeds
        type: string
        required: true

permissions:
  contents: read

jobs:
  full:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      # Some parts build the previous release, so they need the whole history with its tags.
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      # checks.yml prepares its runner in the same way.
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
      - name: .ci/full
        env:
          PART: ${{ inputs.part }}
        run: sudo env "PATH=$PATH" "RUSTUP_HOME=$HOME/.rustup" .ci/full "$PART"
