#!/bin/sh
# Prints the path of a Python for the published client, which does not install on 3.14 or newer.
IFS=:
for name in python3.13 python3.12 python3.11; do
  for folder in $PATH; do
    if "$folder/$name" -c 'import ensurepip, venv' >/dev/null 2>&1; then
      echo "$folder/$name"
      exit 0
    fi
  done
done
echo "The tests with the published client need Python 3.11 to 3.13 on the PATH; .ci/install installs one." >&2
exit 1
