#!/usr/bin/env bash
# Checks shell scripts with shellcheck, and Python files with ruff. mypy checks the Python files that are no tests.
#
#   scripts/lint-scripts.sh
#
# The name's ending or the first line tells a file's language. The files in .ci/unchecked-scripts are left out.
set -euo pipefail
cd "$(dirname "$0")/.."

listing=$(mktemp)
trap 'rm -f "$listing"' EXIT
git ls-files -z --cached --others --exclude-standard >"$listing"

shell=() python=() typed=()
while IFS= read -r -d '' file; do
    if [ ! -f "$file" ] || grep -qxF -- "$file" .ci/unchecked-scripts; then
        continue
    fi
    IFS= read -r -n 100 first <"$file" || true
    if [[ $file == *.sh || $first =~ ^#!.*[/\ ](ba|da)?sh(\ |$) ]]; then
        shell+=("./$file")
    elif [[ $file == *.py || $first == '#!'*python* ]]; then
        python+=("./$file")
        [[ /$file == */tests/* || /$file == */test_*.py ]] || typed+=("./$file")
    fi
done <"$listing"

echo "shell scripts: ${#shell[@]}; Python files: ${#python[@]}, of which ${#typed[@]} need types"
status=0
[ ${#shell[@]} -eq 0 ] || shellcheck --external-sources "${shell[@]}" || status=1
[ ${#python[@]} -eq 0 ] || ruff check --no-cache "${python[@]}" || status=1
# One run for each file, because mypy refuses two files of the same name.
for file in "${typed[@]}"; do
    mypy --strict --follow-imports=silent --cache-dir=/dev/null "$file" || status=1
done
exit $status
