#!/usr/bin/env bash
# Gives the project its public addresses, and installs the workflows for GitHub Actions. It publishes nothing.
# Run it once in a clean clone, then review and commit the changes. Needs Go and GNU sed.
#
#   packaging/set-address.sh example.org/team/cairn images.example.org/team/cairn security@example.org
set -euo pipefail
cd "$(dirname "$0")/.."

refuse() {
  echo "$1" >&2
  exit 2
}
edit() { # EXPRESSION PATHSPEC...
  git ls-files -z -- "${@:2}" | xargs -0 sed -i -E "$1"
}

[ $# = 3 ] || refuse "Usage: $0 MODULE IMAGE MAIL"
module=$1 image=$2 mail=$3
host='[a-z0-9-]+(\.[a-z0-9-]+)+'
[[ $module =~ ^$host(/[A-Za-z0-9][A-Za-z0-9._-]*)+$ && $module != *.git ]] || refuse "Write the module path like example.org/team/cairn, without https:// or .git."
[[ $image =~ ^$host(:[0-9]+)?(/[a-z0-9][a-z0-9._-]*)+$ ]] || refuse "Write the image like images.example.org/team/cairn, in lowercase and without a tag."
[[ $mail =~ ^[A-Za-z0-9._+-]+@$host$ ]] || refuse "Write the address for reports like security@example.org."
grep -qx 'module cairn' go.mod || refuse "The module already has an address. Start from a commit before it was set."
[ -z "$(git status --porcelain)" ] || refuse "The clone has changes. Commit or discard them first."
{ sed --version && command -v gofmt; } >/dev/null 2>&1 || refuse "Install Go and GNU sed first."

# Only after a quote: the descriptors in *.pb.go have the path after its length, and work with the old one.
edit "s,\"cairn/(cluster|cmd|packaging|proto|s3api|server|storage|test)([/\"]),\"$module/\1\2,g" '*.go' '*.proto'
edit "s,^module cairn,module $module," '*go.mod'
edit "s,module=cairn,module=$module,g" proto/generate.sh
edit "s,^const module = \"cairn\",const module = \"$module\"," test/layering/layering_test.go
edit "s,\|cairn/,|$module/,g" test/bench/profile.py

edit "s,(repository|newName): cairn #.*,\1: $image," packaging/helm/cairn/values.yaml packaging/kubernetes/kustomization.yaml
edit "s,^  - name: cairn$,  - name: $image," packaging/kubernetes/kustomization.yaml
edit "s,\"cairn:latest\",\"$image:latest\"," packaging/kubernetes/cairn.yaml
edit "s,^const imageRepository = \"cairn\",const imageRepository = \"$image\"," packaging/image.go

edit "s,<cairn@localhost>,<$mail>," packaging/packages.go
edit "s,^Report a vulnerability privately.*,Report a vulnerability privately to <$mail>.," SECURITY.md

mkdir -p .github/workflows
git mv packaging/workflow.yaml .github/workflows/ci.yaml
git mv packaging/workflow-explore.yaml .github/workflows/explore.yaml
git diff --name-only -z -- '*.go' | xargs -0 gofmt -w
echo "Changed $(git diff --name-only HEAD | wc -l) files. Run .ci/run, commit them, and then tag the first release."
