#!/usr/bin/env bash
# Checks .github/workflows with actionlint, which is built with Go on first use and kept in .cache.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

version=v1.7.12
home="$PWD/.cache/actionlint-$version"
if [ ! -x "$home/actionlint" ]; then
  PATH="$PATH:/usr/local/go/bin" GOGC=400 GOBIN="$home" go install "github.com/rhysd/actionlint/cmd/actionlint@$version"
fi
# The result must not depend on whether shellcheck and pyflakes happen to be installed.
exec "$home/actionlint" -shellcheck= -pyflakes= .github/workflows/*.yml
