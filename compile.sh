#!/usr/bin/env bash
# Builds `pico`, a single executable that runs without Bun or Node.
#
#   ./compile.sh                    build dist/pico for this machine
#   ./compile.sh --all              also build dist/pico-<platform> for every platform below
#   ./compile.sh --platform NAME    also build it for one of them
#
# A build for another platform needs that platform's Bun, which is downloaded from the npm registry and cached under
# .cache/. If a download fails, the script builds the other platforms, lists the missing ones and exits with 1.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

platforms=(linux-x64 linux-arm64 linux-x64-musl linux-arm64-musl darwin-x64 darwin-arm64 windows-x64)

if [ $# -eq 2 ] && [ "$1" = --platform ] && printf '%s\n' "${platforms[@]}" | grep -Fx -- "$2" >/dev/null; then
  platforms=("$2")
elif [ $# -gt 0 ] && [ "$*" != --all ]; then
  echo "compile.sh: invalid arguments \"$*\"; pass none, --all, or --platform with one of: ${platforms[*]}" >&2
  exit 2
fi

if command -v node >/dev/null; then bun="$(node scripts/bootstrap.mjs --print-bun)"; else bun="$(bun scripts/bootstrap.mjs --print-bun)"; fi
bun_version="$("$bun" --version)"
entry_points="$("$bun" --print 'require("./src/io/entry-points.ts").ENTRY_POINTS.join(" ")')"
read -r -a entries <<<"$entry_points"

commit="unknown"
if git rev-parse --git-dir >/dev/null 2>&1; then
  commit="$(git rev-parse --short=12 HEAD)"
  [ -z "$(git status --porcelain)" ] || commit="$commit-dirty"
fi

# Static files to embed: the dashboard, the explorer and the third-party files that they load.
"$bun" scripts/stage-packages.ts
assets=(public .cache/packages)

# build OUTPUT [BUILD_FLAG...]
# Identifiers are never minified, because Elysia inspects the source code of handlers.
# With splitting, a module behind `import()` takes no memory until it is needed.
# The executable ignores .env and bunfig.toml, so files in its working directory cannot change its behaviour.
build() {
  local output="$1"
  shift
  "$bun" build --compile --root=src "${assets[@]/#/--asset=}" --format=esm --splitting \
    --no-compile-autoload-dotenv --no-compile-autoload-bunfig \
    --define 'process.env.NODE_ENV="production"' \
    --define "PICO_COMMIT=\"$commit\"" \
    --outfile="$output" "$@" "${entries[@]}"
  # Source maps are embedded, so their separate copies are not needed.
  rm -f "$(dirname "$output")"/*.map
}

# Prints the path of a platform's Bun, downloading it if necessary. Fails if it is unavailable.
platform_bun() {
  local platform="$1" name home file
  name="bun-${platform/arm64/aarch64}"
  home=".cache/executables/$name-$bun_version"
  file="$home/package/bin/bun"
  [[ $platform != windows-* ]] || file="$file.exe"
  if [ ! -f "$file" ]; then
    rm -rf "$home"
    mkdir -p "$home"
    npm pack --silent --pack-destination "$home" "@oven/$name@$bun_version" >/dev/null || return 1
    tar -xzf "$home"/*.tgz -C "$home" || return 1
    rm -f "$home"/*.tgz
  fi
  [ -f "$file" ] && echo "$file"
}

mkdir -p dist
trap 'rm -f dist/draft dist/bytecode-order' EXIT
# Stack traces name the source files.
source_maps=--sourcemap=inline
# --trim removes Bun's own commands, such as its package manager and linter. They are 70 MB, with which a wheel barely fits PyPI's limit.
# Bytecode avoids parsing at startup.
optimizations=(--trim --bytecode)
# The bytecode of a node's startup lies side by side, so that the pages of the rest stay on disk: 5 MiB less memory.
# A draft finds out which functions those are. It builds in half the time without source maps and optimized bytecode.
build dist/draft "${optimizations[@]}" --no-optimize-bytecode
if "$bun" scripts/record-startup.ts dist/draft dist/bytecode-order; then
  optimizations+=(--bytecode-order=dist/bytecode-order)
else
  echo "compile.sh: a node did not start and stop here, so the bytecode of dist/pico is left unordered" >&2
fi
# The metafile lists the bundled modules, for the notices of a release.
build dist/pico "$source_maps" "${optimizations[@]}" --metafile=dist/bundle.json
[ $# -gt 0 ] || exit 0

# Each platform has one Bun. That for x64 needs only SSE4.2, and uses AVX2 if the CPU has it.
missing=()
for platform in "${platforms[@]}"; do
  if ! executable="$(platform_bun "$platform")"; then
    missing+=("$platform")
    continue
  fi
  if cmp -s "$executable" "$(command -v "$bun")"; then
    cp dist/pico "dist/pico-$platform"
    continue
  fi
  flags=("$source_maps" --target="bun-$platform" --compile-executable-path="$executable")
  # A build for another system is optimized only where `npm run release:smoke` can run it.
  [[ $platform == darwin-* ]] || flags+=("${optimizations[@]}")
  build "dist/pico-$platform" "${flags[@]}"
  [ "$platform" != darwin-x64 ] || "$bun" scripts/release/remove-signature.ts "dist/pico-$platform"
done
ls -l dist
if [ "${#missing[@]}" -gt 0 ]; then
  echo "compile.sh: cannot download Bun $bun_version for: ${missing[*]}; check that npm can reach its registry" >&2
  exit 1
fi
