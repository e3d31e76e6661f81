# Usage: enter-control-group.sh NAME COMMAND...
# Runs the command in the control group NAME of each hierarchy that systemd uses, so that a guest creates its groups only there.
set -eu
name=$1
shift

for hierarchy in /sys/fs/cgroup /sys/fs/cgroup/systemd /sys/fs/cgroup/unified; do
  if [ -f "$hierarchy/cgroup.procs" ]; then
    # Each boot gets a new group, because one that has handed its controllers to subgroups accepts no process.
    mkdir -p "$hierarchy/$name/boot-$$"
    echo $$ >"$hierarchy/$name/boot-$$/cgroup.procs"
  fi
done
exec "$@"
