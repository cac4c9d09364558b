"""Which paths of its node a guest's configuration names, whichever setting does."""

import pytest

from pytest_pveha.handles.guests.guest_devices import hardware
from pytest_pveha.handles.guests.guest_paths import host_paths


@pytest.mark.parametrize(
    ("args", "paths"),
    [
        ("-smbios type=11,value=https://cfg.example.org/a/b -drive file=file:///srv/a.img", ["/srv/a.img"]),
        ("-fw_cfg name=opt/config,file=/srv/web.ign", ["/srv/web.ign"]),
        ("-drive 'file=/srv/my disk.raw,if=none' -kernel /boot/own", ["/srv/my disk.raw", "/boot/own"]),
        ("-device vfio-pci,sysfsdev=/sys/bus/mdev/devices/x", ["/sys/bus/mdev/devices/x"]),
        ("-chardev socket,id=a,path=/run/agent.sock,server=on,wait=off", []),
        ("-chardev socket,id=a,path=/run/agent.sock", ["/run/agent.sock"]),
        ("-serial unix:/run/serial,server,nowait -D /var/log/qemu.log", []),
        ("-no-reboot -smbios 'type=0,vendor=FOO'", []),
        ("-kernel '/boot/own", []),
        ("-append 'root=/dev/vda ro' -fw_cfg name=opt/a,string=/srv/a -smbios type=11,value=/b", []),
        ("-vnc unix:/run/vnc.sock -spice unix=on,addr=/run/spice.sock -trace events=a,file=/tmp/trace", []),
        ("-object filter-dump,id=a,netdev=net0,file=/tmp/a.pcap -serial file:/var/log/a", []),
        ("-chardev socket,id=a,path=/run/agent.sock,reconnect=1", []),
        ("-virtfs local,path=/srv/a,mount_tag=/a -drive file=fat:rw:/srv/b", ["/srv/a", "/srv/b"]),
        ("-netdev tap,id=a,script=/srv/up,downscript=/srv/down -serial /dev/ttyS1", ["/srv/up", "/dev/ttyS1"]),
    ],
)
def test_files_that_qemu_reads_are_needed(args: str, paths: list[str]) -> None:
    """Files and sockets that QEMU creates are not."""
    assert [path.path for path in host_paths({"args": args})] == paths


@pytest.mark.parametrize(
    ("key", "value", "path", "data"),
    [
        ("lxc.mount.entry", "/srv/mail var/mail none rbind,create=dir 0 0", "/srv/mail", True),
        ("lxc.mount.entry", "/srv/mail var/mail none bind,optional", "/srv/mail", True),
        ("lxc.mount.entry", "/etc/ssl etc/ssl none bind,ro", "/etc/ssl", False),
        ("lxc.mount.entry", "/dev/dvb dev/dvb none bind,ro,optional,create=dir", "/dev/dvb", False),
        ("lxc.mount.entry", "tmpfs run tmpfs defaults", "", False),
        ("lxc.hook.pre-start", "/srv/start.sh --fast", "/srv/start.sh", False),
        ("lxc.seccomp.profile", "/srv/own.seccomp", "/srv/own.seccomp", False),
        ("lxc.mount.entry", "/dev/ttyUSB3 dev/ttyUSB3 none bind,optional,create=file", "/dev/ttyUSB3", False),
        ("lxc.mount.entry", "/usr/src usr/src none bind,optional", "", False),
        ("lxc.mount.entry", "/dev/ttyUSB0 dev/ttyUSB0 none bind,create=file", "/dev/ttyUSB0", False),
        ("lxc.mount.entry", "/lib/modules lib/modules none bind 0 0", "/lib/modules", False),
        ("lxc.mount.entry", r"/srv/my\040mail var/mail none bind", "/srv/my mail", True),
        ("lxc.hook.pre-start", 'sh -c "chgrp 100993 /dev/dri/card2"', "/dev/dri/card2", False),
        ("lxc.hook.pre-start", "sh -c 'chown 0:9 /dev/kfd && chmod 660 /dev/kfd'", "/dev/kfd", False),
        ("lxc.hook.pre-start", 'sh -c "chown 0:9 /dev/dri/*"', "", False),
        ("lxc.hook.pre-start", "sh -c 'chown 0:9 /dev/kfd || true'", "", False),
        ("lxc.hook.pre-start", "sh -c '[ ! -f /dev/nvidia0 ] && /usr/bin/nvidia-modprobe -c0 -u'", "", False),
        ("lxc.hook.pre-start", "mkdir -p /run/a", "", False),
        ("lxc.hook.pre-start", "bash /srv/start.sh /run/a", "/srv/start.sh", False),
        ("lxc.hook.autodev", 'sh -c "modprobe tun; cd ${LXC_ROOTFS_MOUNT}/dev; mknod /dev/a c 10 200"', "", False),
        ("lxc.hook.post-stop", "/srv/stop.sh", "", False),
        ("lxc.sysctl.kernel.core_pattern", "/var/crash/core", "", False),
        ("lxc.init.cmd", "/sbin/init", "", False),
        ("lxc.log.file", "/var/log/lxc/101.log", "", False),
        ("lxc.cgroup2.devices.allow", "c 226:0 rwm", "", False),
    ],
)
def test_lines_for_lxc_name_paths_of_the_node(key: str, value: str, path: str, data: bool) -> None:
    """Paths inside the container and logs are none, and an optional source counts only if it has data or devices."""
    named = [(found.path, found.setting, found.data) for found in host_paths({}, [(key, value)])]
    assert named == ([(path, key, data)] if path else [])


@pytest.mark.parametrize(
    ("config", "path"),
    [
        ({"numa": "1", "numa0": "cpus=0-3,hostnodes=1,memory=2048,policy=bind"}, "/sys/devices/system/node/node1"),
        ({"numa": "0", "numa0": "cpus=0-3,hostnodes=1,memory=2048,policy=bind"}, ""),
        ({"affinity": "10-11,8"}, "/sys/devices/system/cpu/cpu8"),
        ({"rng0": "source=/dev/hwrng,max_bytes=1024"}, "/dev/hwrng"),
        ({"rng0": "source=/dev/urandom"}, ""),
        ({"vga": "virtio-gl,memory=64"}, "/dev/dri/renderD128"),
    ],
)
def test_settings_need_what_the_kernel_shows(config: dict[str, str], path: str) -> None:
    """A processor, a memory node or a device that one node has."""
    assert [found.path for found in host_paths(config)] == ([path] if path else [])


@pytest.mark.parametrize(
    ("config", "paths"),
    [
        ({"usb0": "host=067b:2303", "usb1": "host=1-2", "args": "-device usb-host,vendorid=0x1,productid=0x2"}, []),
        ({"serial0": "socket", "serial1": "/dev/ttyS0", "parallel0": "/dev/parport0"}, ["/dev/parport0", "/dev/ttyS0"]),
        ({"hostpci0": "host=3b:00;0001:01:00.2,pcie=1", "hostpci1": "mapping=gpu"}, ["0000:3b:00.0", "0001:01:00.2"]),
        ({"args": "-device vfio-pci,host=3b:00.1,id=a"}, ["0000:3b:00.1"]),
    ],
)
def test_a_vm_starts_without_usb_devices_but_not_without_ports_or_pci(config: dict[str, str], paths: list[str]) -> None:
    assert [found.path.removeprefix("/sys/bus/pci/devices/") for found in host_paths(config)] == paths


@pytest.mark.parametrize(
    ("config", "devices"),
    [
        ({"serial0": "socket", "serial1": "/dev/ttyS0"}, ("serial1: /dev/ttyS0",)),
        ({"parallel0": "/dev/parport0"}, ("parallel0: /dev/parport0",)),
        ({"args": "-device vfio-pci,host=3b:00.0 -device virtio-rng-pci"}, ("args: vfio-pci,host=3b:00.0",)),
    ],
)
def test_devices_of_the_node_are_told_from_those_of_every_node(config: dict[str, str], devices: tuple[str]) -> None:
    """Whatever setting passes them through."""
    assert hardware(config).devices == devices


def test_a_containers_device_is_a_path_that_each_node_has_or_lacks() -> None:
    found = hardware(
        {"dev0": "/dev/net/tun", "dev1": "gid=20,path=/dev/ttyACM0", "dev2": "/dev/dri/renderD128,gid=104"}
    )
    assert (found.devices, [one.path for one in found.paths]) == ((), ["/dev/ttyACM0", "/dev/dri/renderD128"])
