#!/usr/bin/env bash
# The steps of a release beside scripts/package.sh: the check of the version, the images, the chart,
# and the publication.
set -euo pipefail
export LC_ALL=C

# Each image, as NAME:STAGE of packaging/Dockerfile.
readonly IMAGES=(netdb:netdb netdb-redis:redis)
readonly ARCHITECTURES=(amd64 arm64)

usage() {
    cat <<'TEXT'
usage: scripts/release.sh version [TAG]
       scripts/release.sh images | chart | publish [DIR]

  version   Prints the version. Fails unless Cargo.toml and the chart have the same one, and TAG is
            that version after a `v`.
  images    Builds both images for this machine's architecture, starts netdb in each, and saves them
            to DIR. Needs Docker.
  chart     Lints the Helm chart, and writes its package to DIR. Needs helm.
  publish   Pushes the images of both architectures to ghcr.io, and makes the release of the tag on
            GitHub. It publishes nothing unless DIR has the files of all platforms. Needs Docker and gh.

DIR is by default the directory `packages` in cargo's target directory, as for scripts/package.sh.

Environment: GITHUB_REPOSITORY is OWNER/NAME. The images belong in ghcr.io/OWNER, and the packaged chart
then takes its image from there. `publish` also needs GITHUB_ACTOR and GH_TOKEN to log in.
TEXT
}

die() {
    printf 'release.sh: %s\n' "$*" >&2
    exit 1
}

need() {
    local program
    for program; do command -v "$program" >/dev/null || die "there is no $program; see --help"; done
}

# The names of images must be in lower case, which those of owners need not be.
registry() { tr '[:upper:]' '[:lower:]' <<<"ghcr.io/${GITHUB_REPOSITORY%%/*}"; }

check_version() {
    local field found
    for field in version appVersion; do
        found=$(sed -n "s/^$field: *//p" packaging/helm/Chart.yaml | tr -d '"')
        [ "$found" = "$version" ] || die "Cargo.toml has the version $version, but the chart's $field is $found"
    done
    [ -z "${1:-}" ] || [ "$1" = "v$version" ] || die "the tag is $1, but Cargo.toml has the version $version"
}

images() {
    local arch image tag said tags=()
    need docker
    arch=$(docker version --format '{{.Server.Arch}}')
    for image in "${IMAGES[@]}"; do
        tag=${image%:*}:$version-$arch
        docker build --file packaging/Dockerfile --target "${image#*:}" --tag "$tag" .
        said=$(docker run --rm --entrypoint netdb "$tag" --version)
        [ "$said" = "netdb $version" ] || die "the program in $tag says '$said', not 'netdb $version'"
        tags+=("$tag")
    done
    mkdir -p "$out"
    docker save --output "$out/netdb-$version-images-$arch.tar" "${tags[@]}"
}

chart() {
    local image=netdb-redis rendered
    need helm
    cp -R packaging/helm "$work/netdb"
    if [ -n "${GITHUB_REPOSITORY:-}" ]; then
        image=$(registry)/netdb-redis
        sed "s|^  repository: netdb-redis\$|  repository: $image|" packaging/helm/values.yaml >"$work/netdb/values.yaml"
    fi
    helm lint --strict "$work/netdb"
    rendered=$(helm template netdb "$work/netdb")
    [[ $rendered = *"image: \"$image:$version\""* ]] || die "the chart does not use the image $image:$version"
    helm package --destination "$out" "$work/netdb"
}

publish() {
    local arch file image name parts files saved=() names=''
    : "${GITHUB_REPOSITORY:?see --help}" "${GITHUB_ACTOR:?see --help}" "${GH_TOKEN:?see --help}"
    files=("netdb-$version"-{x86_64,aarch64}-{linux,macos}.tar.gz "netdb-$version.tgz")
    for arch in "${ARCHITECTURES[@]}"; do
        files+=("netdb_${version}_$arch.deb")
        saved+=("netdb-$version-images-$arch.tar")
    done
    cd "$out"
    for file in "${files[@]}" "${saved[@]}"; do
        [ -s "$file" ] || die "$out lacks $file, so nothing was published"
    done
    need docker gh
    sha256sum "${files[@]}" >SHA256SUMS

    docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
    for file in "${saved[@]}"; do docker load --input "$file"; done
    for image in "${IMAGES[@]}"; do
        name=$(registry)/${image%:*}:$version parts=()
        for arch in "${ARCHITECTURES[@]}"; do
            docker tag "${image%:*}:$version-$arch" "$name-$arch"
            docker push "$name-$arch"
            parts+=("$name-$arch")
        done
        docker buildx imagetools create --tag "$name" "${parts[@]}"
        names+=$'\n'"- \`$name\`"
    done
    # The release comes last, because its chart needs the images.
    gh release create "v$version" --repo "$GITHUB_REPOSITORY" --verify-tag --title "netdb $version" \
        --notes "Images for amd64 and arm64:$names" "${files[@]}" SHA256SUMS
}

step=${1:-} argument=${2:-}
case $step in
    -h | --help) usage && exit ;;
    version | images | chart | publish) ;;
    *) usage >&2 && exit 2 ;;
esac
if [ $# -gt 2 ] || [[ $argument = -* ]]; then usage >&2 && exit 2; fi
caller=$PWD
cd "$(dirname "${BASH_SOURCE[0]}")/.."
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)

if [ "$step" = version ]; then
    check_version "$argument"
    printf '%s\n' "$version"
    exit
fi
check_version
case $argument in
    '') out=$(cargo metadata --format-version 1 --no-deps | sed -n 's/.*"target_directory":"\([^"]*\)".*/\1/p')/packages ;;
    /*) out=$argument ;;
    *) out=$caller/$argument ;;
esac
work=$(mktemp -d "${TMPDIR:-/tmp}/netdb-release.XXXXXX")
trap 'rm -rf "$work"' EXIT
case $step in
    images) images ;;
    chart) chart ;;
    publish) publish ;;
esac
