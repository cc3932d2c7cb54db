# shellcheck shell=bash
# What .ci/run and .ci/full share. A script sets PARTS, has a function for each part, and sources this file.

. .ci/packages.sh

# With CI=true, a test that lacks a program or user namespaces fails. Otherwise it is skipped.
export CI=true
python=$PWD/target/python/bin/python

step() { printf '\n== %s (at %s s)\n' "$*" "$SECONDS"; }

# choose [PART...] sets `chosen` to the named parts, or to all.
choose() {
  local part
  for part in "$@"; do
    if [[ $part == -h || $part == --help ]]; then
      sed -n '2,/^[^#]/s/^# \?//p' ".ci/${0##*/}"
      exit
    elif ! grep -qxF -- "$part" <(printf '%s\n' "${PARTS[@]}"); then
      echo "there is no part '$part': choose among ${PARTS[*]}" >&2
      exit 2
    fi
  done
  chosen=("$@")
  [ $# -gt 0 ] || chosen=("${PARTS[@]}")
}

# Installs the tools of the Python client for $python, which finds the package in the checkout. pip would compile the
# Rust client a second time, so the package gets the module that cargo builds with the workspace.
python_tools() {
  local package=crates/client/python
  venv target/python $package/pyproject.toml
  "$python" -c "import tomllib; print(*tomllib.load(open('$package/pyproject.toml', 'rb'))['project']['optional-dependencies']['test'], sep='\n')" |
    "$python" -m pip install --quiet --disable-pip-version-check --requirement /dev/stdin
  echo "$PWD/$package" > "$("$python" -c "import sysconfig; print(sysconfig.get_path('purelib'))")/quorate_client.pth"
  ln -sf "$PWD/target/debug/libquorate_python.so" $package/quorate_client/_native.abi3.so
}

python_module() { cargo build --workspace --locked --lib; }

python_client() { python_tools && python_module; }

cargo_deny() {
  local dir=$PWD/target/house version=0.19.0
  from_conda cargo-deny $version cargo-deny
  "$dir/cargo-deny-$version/bin/cargo-deny" --locked "$@"
}
