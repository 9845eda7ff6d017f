#!/bin/sh
# Checks for Python 3.14 (with venv), Rust (rust-version in Cargo.toml) and a C compiler: all that the build needs.
# Usage: tools/prerequisites.sh [python]   prints the path of the Python, or a list of what is missing and exits with 1.
# Python candidates, in this order: the argument, $PYTHON, python3, python3.14.
# Unless a Python is named, an optimised build of the same minor version is preferred, wherever it is on the PATH.
missing=""
say() { missing="$missing
  - $1"; }

fits='import sys; sys.exit(sys.version_info[:2] != (3, 14))'
python=""
for candidate in "$1" "$PYTHON" python3 python3.14; do
  [ -n "$candidate" ] || continue
  if "$candidate" -c "$fits" >/dev/null 2>&1; then python=$candidate; break; fi
done
if [ -z "$python" ]; then
  found=$(python3 --version 2>/dev/null || echo "none")
  say "Python 3.14 (found: $found). Install it, or name one: make PYTHON=/path/to/python3.14"
elif ! "$python" -c 'import ensurepip, venv' >/dev/null 2>&1; then
  say "the venv module of $python (on Debian and Ubuntu: apt-get install python3-venv)"
fi

# pyenv compiles Python without profile-guided optimisation, so the tests take a quarter longer with it. Distributions
# optimise theirs, although Debian's does not record that.
optimised='import ensurepip, sys, sysconfig, venv
sys.exit(sys.base_prefix != "/usr" and "--enable-optimizations" not in str(sysconfig.get_config_var("CONFIG_ARGS")))'
if [ -n "$python" ] && [ -z "$1$PYTHON" ] && ! "$python" -c "$optimised" >/dev/null 2>&1; then
  name=$("$python" -c 'import sys; print(f"python3.{sys.version_info.minor}")')
  IFS=:
  for folder in $PATH; do
    if "$folder/$name" -c "$optimised" >/dev/null 2>&1; then python=$folder/$name; break; fi
  done
  unset IFS
fi

rust=$(awk -F '"' '/^rust-version/ { print $2 }' "$(dirname "$0")/../Cargo.toml")
# Converts a version like "1.100.0" to a number like "1100", for comparisons.
number() { awk '{ split($1, part, "."); print part[1] * 1000 + part[2] }'; }
for tool in rustc cargo; do
  found=$("$tool" --version 2>/dev/null | head -n 1)
  if [ -z "$found" ]; then
    say "$tool $rust or newer: install Rust from https://rustup.rs (and open a new shell)"
  elif [ "$(echo "${found#* }" | number)" -lt "$(echo "$rust" | number)" ]; then
    say "$tool $rust or newer (found: $found): rustup update stable"
  fi
done

if ! command -v "${CC:-cc}" >/dev/null 2>&1; then
  say "a C compiler (looked for: ${CC:-cc}; on Debian and Ubuntu: apt-get install gcc; on macOS: xcode-select --install)"
fi

if [ -n "$missing" ]; then
  echo "This machine lacks what the build needs:$missing" >&2
  exit 1
fi
echo "$python"
