# Shared by the checks that take their tools from Debian.

# require NEED[=PACKAGE]...: exits unless this is root and every NEED exists, whatever provides it.
# A NEED is a program on the PATH, or an absolute path. PACKAGE is Debian's, if its name differs.
require() {
    local need name missing='' packages=''
    [ "$(id -u)" = 0 ] || { echo "$0 needs root" >&2; exit 1; }
    for need in "$@"; do
        name=${need%=*}
        case $name in
            /*) [ ! -e "$name" ] || continue ;;
            *) ! type -P "$name" >/dev/null || continue ;;
        esac
        missing+="${missing:+,} $name"
        packages+=" ${need#*=}"
    done
    [ -n "$missing" ] || return 0
    echo "$0 cannot find$missing. It installs nothing itself; on Debian, run:" >&2
    echo "  apt-get install --no-remove --no-install-recommends$packages" >&2
    exit 1
}

# bootstrap FOLDER OPTION...: unpacks Debian 13 into FOLDER with mmdebstrap, unless it exists.
bootstrap() {
    local folder=$1
    shift
    [ ! -d "$folder" ] || return 0
    rm -rf --one-file-system "$folder.part"
    mkdir -p "$folder.part"
    mmdebstrap "$@" trixie "$folder.part" >&2
    mv "$folder.part" "$folder"
}
