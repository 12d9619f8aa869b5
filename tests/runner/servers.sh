# shellcheck shell=bash
# Part of tests/run: one set of servers for all processes of a run. Each server starts when a test first asks for it.

kept_servers=$PWD/target/test-servers
own_servers=

# The files of a whole run need room in /dev/shm, and memory behind it. A broker loads its libraries for compression from its folder.
has_memory_folder() {
  local kib=$((16 * 2 ** 20))
  grep -qs ' /dev/shm ' /proc/mounts && ! grep -q ' /dev/shm .*noexec' /proc/mounts &&
    [ "$(df -Pk /dev/shm | awk 'NR == 2 { print $4 }')" -ge "$kib" ] &&
    [ "$(awk '$1 == "MemAvailable:" { print $2 }' /proc/meminfo)" -ge $((kib * 3 / 4)) ]
}
if has_memory_folder; then
  export TEST_MEMORY_FOLDER=/dev/shm
fi

# Runs tests/services with a state folder. The servers must not inherit the lock.
services() { GEOCLAIM_SERVICES_DIR=$1 tests/services "${@:2}" 8>&-; }

# Tests have fixed names for their topics, so the kept servers serve one run at a time.
lock_kept_servers() {
  mkdir -p "$kept_servers"
  exec 8>"$kept_servers/lock"
  flock --nonblock 8
}

# Sets TEST_SERVERS_PORT. Arguments: a temporary folder, and "true" if new servers stay for later runs.
offer_servers() {
  local variables wants_kept=$2
  if services "$kept_servers" env >/dev/null 2>&1; then wants_kept=true; fi
  if [ -n "${GEOCLAIM_TEST_BROKERS:-}${GEOCLAIM_TEST_STORE:-}" ]; then wants_kept=false; fi
  if "$wants_kept" && lock_kept_servers; then
    variables=$(services "$kept_servers" up --for-tests)
    eval "$variables"
    if ! { echo empty >&3 && grep -qx ready <&3; } 3<>"/dev/tcp/127.0.0.1/${TEST_SERVERS_PORT:?}"; then
      echo "cannot empty the kept servers: see $kept_servers/log; stop them with tests/run --stop-servers" >&2
      return 1
    fi
    echo 'the servers stay for later runs; stop them with tests/run --stop-servers'
  else
    if "$2"; then echo 'the servers of this run will not be kept: another run has the kept ones, or a variable chooses others'; fi
    own_servers=$1
    variables=$(services "$own_servers" up --for-tests $$)
    eval "$variables"
  fi
}

stop_own_servers() {
  if [ -n "$own_servers" ]; then services "$own_servers" down 2>/dev/null; fi
}

stop_kept_servers() {
  if ! lock_kept_servers; then
    echo 'cannot stop the servers: another tests/run uses them; wait for its end' >&2
    return 1
  fi
  services "$kept_servers" down
}
