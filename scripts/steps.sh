# shellcheck shell=bash
# Functions of .ci/run and scripts/long-tests.sh, which source this file in the project's root.

step_name='' step_began=0 step_cpu=0

# Sets `cpu` to the processor seconds of all children of this shell that have ended (proc_pid_stat(5)).
read_cpu() {
    local stat fields
    stat=$(</proc/$$/stat)
    read -ra fields <<<"${stat##*) }"
    cpu=$(((fields[13] + fields[14]) / $(getconf CLK_TCK)))
}

end_step() {
    read_cpu
    [ -z "$step_name" ] || printf '== %s: %d s, %d CPU s; %d s in all\n' \
        "$step_name" $((SECONDS - step_began)) $((cpu - step_cpu)) $SECONDS
}
trap end_step EXIT

# step NAME: prints the seconds of the step that ends, and begins another one.
step() {
    end_step
    step_name=$1 step_began=$SECONDS step_cpu=$cpu
    printf '\n== %s\n' "$1"
}

# install_debian PACKAGE...: installs packages if this is root on Debian.
install_debian() {
    if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
        { apt-get update -q && apt-get install -qy --no-install-recommends "$@"; } >/dev/null
    else
        echo "not installed, as that needs root on Debian: $*"
    fi
}

# install_python PACKAGE...: installs packages into the target folder, for the commands that follow.
install_python() {
    local folder
    folder=$(realpath -m "${CARGO_TARGET_DIR:-target}/python")
    python3 -m pip install -q --disable-pip-version-check --target "$folder" --upgrade "$@" || return
    export PYTHONPATH=$folder${PYTHONPATH:+:$PYTHONPATH} PATH=$folder/bin:$PATH
}
