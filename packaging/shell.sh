#!/bin/sh
# Creates DIR with the files of the image cairn-minio that are not built from Go: Debian's static bash and busybox, their
# licenses and complete sources, and the names of the commands. It runs on Debian and installs nothing there. An existing
# DIR is kept, so that test/release/dropin can prepare it outside Docker.
set -eu
out=${1:?usage: shell.sh DIR}
[ ! -e "$out" ] || exit 0

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
chmod 755 "$work"
root=$work/image
mkdir -p "$work/lists/partial" "$work/sources" "$work/unpacked" "$root/usr/bin" "$root/usr/share/source"

# Debian's own repositories, with their sources.
if [ -e /etc/apt/sources.list.d/debian.sources ]; then
  sed 's/^Types:.*/Types: deb deb-src/' /etc/apt/sources.list.d/debian.sources >"$work/sources/debian.sources"
else
  sed -n '/^deb /{p;s/^deb /deb-src /p}' /etc/apt/sources.list >"$work/sources/debian.list"
fi
get() {
  apt-get -qq -o Dir::State::Lists="$work/lists" -o Dir::Cache="$work" -o Dir::Etc::SourceList=/dev/null \
    -o Dir::Etc::SourceParts="$work/sources" -o APT::Sandbox::User="$(id -un)" "$@"
}
get update
(cd "$work" && get download bash-static busybox-static)

# The GPL and LGPL require the source of both programs and of the C library in them. It travels in the image, so that
# anyone may pass the image on.
for deb in "$work"/*.deb; do
  dpkg-deb -x "$deb" "$work/unpacked"
  dpkg-deb -W --showformat '${source:Package} (= ${source:Version}), ${Built-Using}\n' "$deb"
done | tr , '\n' | sed -n 's/^ *\([^ ]*\) (= \(.*\))$/\1=\2/p' | sort -u >"$root/usr/share/source/VERSIONS"
(cd "$root/usr/share/source" && get source --download-only --only-source $(cat VERSIONS))
for name in bash busybox; do
  cp "$work/unpacked/usr/share/doc/$name-static/copyright" "$root/usr/share/source/$name.copyright"
done
for license in GPL-2 GPL-3 LGPL-2.1; do
  cp "/usr/share/common-licenses/$license" "$root/usr/share/source/"
done

cd "$root"
cp "$(find "$work/unpacked" -type f -path '*/bin/bash-static')" usr/bin/bash
cp "$(find "$work/unpacked" -type f -path '*/bin/busybox')" usr/bin/busybox
ln -s usr/bin bin
ln -s bash usr/bin/sh # scripts for MinIO's image use features of bash under this name
for name in minio mc mcli curl docker-entrypoint.sh; do
  ln -s cairn-minio "usr/bin/$name"
done
cat >usr/bin/nc <<'END'
#!/bin/bash
# Wait loops use nc -z HOST PORT, which this busybox lacks.
seconds=10 probe=
while getopts :zvn4w: flag; do
  case $flag in
    z) probe=1 ;;
    w) seconds=$OPTARG ;;
  esac
done
[ -n "$probe" ] || exec busybox nc "$@"
shift $((OPTIND - 1))
timeout "$seconds" bash -c ': >"/dev/tcp/$1/$2"' nc "$@" 2>/dev/null || exit 1
END
chmod 755 usr/bin/nc
for name in $(usr/bin/busybox --list); do
  [ -L "usr/bin/$name" ] || [ -e "usr/bin/$name" ] || ln -s busybox "usr/bin/$name"
done
ln -s usr/bin/cairn cairn

# Full paths that service definitions use for the images of MinIO and Bitnami.
for path in opt/bin/minio usr/local/bin/minio usr/local/bin/mc opt/bitnami/minio/bin/minio opt/bitnami/minio-client/bin/mc; do
  mkdir -p "$(dirname "$path")"
  ln -s /usr/bin/cairn-minio "$path"
done

mkdir -m 700 root
mkdir -m 1777 tmp
mkdir -m 777 data # for any "user:" of a service
mkdir etc
printf 'root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/false\n' >etc/passwd
printf 'root:x:0:\nnobody:x:65534:\n' >etc/group
echo 'hosts: files dns' >etc/nsswitch.conf
cd "$OLDPWD"
mv "$root" "$out"
