#!/usr/bin/env bash
# Checks .github/workflows with actionlint, which is kept in .cache. It comes from conda-forge if micromamba is installed, and is otherwise built with Go.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

version=v1.7.12
home="$PWD/.cache/actionlint-$version"
if [ ! -x "$home/bin/actionlint" ]; then
  micromamba create --yes --quiet --prefix "$home" --override-channels -c conda-forge "actionlint=${version#v}" 2>/dev/null ||
    PATH="$PATH:/usr/local/go/bin" GOGC=400 GOBIN="$home/bin" go install "github.com/rhysd/actionlint/cmd/actionlint@$version"
fi
# The result must not depend on whether shellcheck and pyflakes happen to be installed.
exec "$home/bin/actionlint" -shellcheck= -pyflakes= .github/workflows/*.yml
