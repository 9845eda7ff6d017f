#!/bin/sh
# Runs targets of the Makefile one after the other, then prints how long each took:
#   tools/parts.sh [--resume FOLDER] build 'test-rust&' test-python
# A part with & runs in parallel to those after it, and its output follows theirs. After a failure no further part starts.
#
# With --resume, the other parts still run after a failure, and FOLDER remembers which have passed. The next call skips
# those parts unless the source has changed. Once all have passed, they are forgotten, so that the next call runs them.
set -u
passed=""
if [ "${1:-}" = --resume ]; then
  passed=$2
  shift 2
  mkdir -p "$passed"
fi
began_at=$(date +%s)
outputs=$(mktemp -d)
trap 'rm -rf "$outputs"' EXIT

# Prints a digest of the last commit's files, the changes since, and the new files. Fails outside a repository.
source_digest() {
  tree=$(git rev-parse --quiet --verify 'HEAD^{tree}' 2>/dev/null) || return
  {
    echo "$tree"
    git diff --binary --no-ext-diff HEAD
    git ls-files --others --exclude-standard
    git -c core.quotePath=false ls-files --others --exclude-standard | while read -r file; do
      [ ! -f "$file" ] || git hash-object -- "$file"
    done
  } | git hash-object --stdin
}

run() { # PART: builds it, and records its duration
  digest=""
  [ -z "$passed" ] || digest=$(source_digest)
  if [ -n "$digest" ] && grep -qsx "$digest" "$passed/$1"; then
    printf '%9s  %s has passed earlier\n' - "$1" >>"$outputs/times"
    return 0
  fi
  began=$(date +%s)
  "${MAKE:-make}" --no-print-directory "$1"
  code=$?
  seconds=$(($(date +%s) - began))
  verdict=""
  if [ $code != 0 ]; then
    verdict=" FAILED"
  elif [ -n "$digest" ] && [ "$digest" = "$(source_digest)" ]; then # an edit during the part leaves open what it has tested
    echo "$digest" >"$passed/$1"
  fi
  printf '%6d:%02d  %s%s\n' $((seconds / 60)) $((seconds % 60)) "$1" "$verdict" >>"$outputs/times"
  return $code
}

failed=0
beside=""
for part in "$@"; do
  case $part in
    *'&')
      part=${part%&}
      run "$part" >"$outputs/$part" 2>&1 &
      beside="$beside $part=$!"
      ;;
    *) run "$part" || failed=$? ;;
  esac
  [ "$failed" = 0 ] || [ -n "$passed" ] || break
done
for entry in $beside; do
  wait "${entry#*=}" || failed=$?
  cat "$outputs/${entry%%=*}"
done
seconds=$(($(date +%s) - began_at))
printf '\n== Minutes of each part\n%s\n%6d:%02d  together\n' "$(cat "$outputs/times")" $((seconds / 60)) $((seconds % 60))
if [ -n "$passed" ] && [ "$failed" = 0 ]; then
  for part in "$@"; do
    rm -f "$passed/${part%&}"
  done
fi
exit "$failed"
