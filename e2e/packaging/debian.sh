# Shared by the checks that take their tools from Debian.

# require PACKAGE...: installs the packages that are missing.
require() {
    [ "$(id -u)" = 0 ] || { echo "$0 needs root" >&2; exit 1; }
    dpkg-query --status "$@" &>/dev/null && return
    apt-get update -qq >&2
    DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@" >&2
}

# bootstrap FOLDER OPTION...: unpacks Debian 12 into FOLDER with mmdebstrap, unless it exists.
bootstrap() {
    local folder=$1
    shift
    [ ! -d "$folder" ] || return 0
    rm -rf --one-file-system "$folder.part"
    mkdir -p "$folder.part"
    mmdebstrap "$@" bookworm "$folder.part" >&2
    mv "$folder.part" "$folder"
}
