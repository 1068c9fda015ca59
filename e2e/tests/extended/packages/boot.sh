# Runs as the first process of new namespaces: makes an overlay over the file system of this machine in the directory $1, and runs the
# other arguments in it. Nothing that happens there reaches the real file system, devices or kernel settings.
# If a volume is mounted at $1 already, it keeps the changes for the next boot.
set -e
top=$1
root=$top/root
shift
mountpoint -q "$top" || mount -t tmpfs tmpfs "$top"
[ -d "$root" ] && has_booted=true || has_booted=false
mkdir -p "$top/changes" "$top/work" "$root"
rm -f "$top/changes/overlay"
mount -t overlay overlay -o "lowerdir=/,upperdir=$top/changes,workdir=$top/work" "$root"
cd "$root"

mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=1777 tmpfs tmp
mount -t tmpfs -o mode=755 tmpfs dev
for device in null zero full random urandom tty; do
    touch "dev/$device"
    mount --bind "/dev/$device" "dev/$device"
done
ln -s /proc/self/fd dev/fd
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx

# The locks of dpkg would be those of this machine. Without `auto-update` an installation does not index all manual pages, which takes
# seconds. Container images forbid packages to start services.
rm -f var/lib/dpkg/lock* var/lib/man-db/auto-update usr/sbin/policy-rc.d
# systemd starts nothing that this machine has enabled, and mounts none of its disks.
$has_booted || rm -rf etc/systemd/system/* usr/lib/systemd/system/*.wants usr/lib/systemd/system-generators etc/fstab
echo 0123456789abcdef0123456789abcdef >etc/machine-id

mkdir -p .outside
pivot_root . .outside
cd /
umount --lazy /.outside
touch /overlay
exec env -i container=sorcha-test PATH=/usr/sbin:/usr/bin "$@"
