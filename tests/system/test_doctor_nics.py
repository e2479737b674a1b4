# SPDX-License-Identifier: Apache-2.0
"""`weft doctor` says what works on each NIC of a host that is described by files."""
import json


def put(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"{text}\n")


def add_nic(root, slot, driver, interface=None, rdma=None, link="Ethernet", node_type="1: CA", mtu=1500, numa=0,
            pci_class="0x020000"):
    device = root / f"sys/bus/pci/devices/0000:{slot:02x}:00.0"
    put(device / "class", pci_class)
    put(device / "numa_node", numa)
    (device / "driver").symlink_to(f"../../drivers/{driver}")
    (device / "iommu_group/devices").mkdir(parents=True)
    if interface:
        (device / "net" / interface).mkdir(parents=True)
        put(root / "sys/class/net" / interface / "mtu", mtu)
    if rdma:
        (device / "infiniband" / rdma).mkdir(parents=True)
        put(root / "sys/class/infiniband" / rdma / "node_type", node_type)
        put(root / "sys/class/infiniband" / rdma / "ports/1/link_layer", link)


def test_each_family_gets_its_advice(host, scratch):
    add_nic(scratch, 1, "mlx5_core", "eth0", "mlx5_0", numa=1)
    add_nic(scratch, 2, "mlx5_core", "ib0", "mlx5_1", link="InfiniBand", pci_class="0x020700")
    add_nic(scratch, 3, "ice", "eth1", "irdma0")
    add_nic(scratch, 4, "i40e", "eth2", "irdma1", node_type="4: RNIC")
    add_nic(scratch, 5, "bnxt_en", "eth3", "bnxt_re0", mtu=1000)
    add_nic(scratch, 6, "efa", rdma="efa_0", link="Unknown", numa=-1)
    add_nic(scratch, 7, "vfio-pci")
    add_nic(scratch, 8, "other", "eth4", "other0")
    add_nic(scratch, 9, "nvme", pci_class="0x010802")
    put(scratch / "sys/class/infiniband/rxe0/parent", "eth0")
    put(scratch / "sys/class/infiniband/rxe0/ports/1/link_layer", "Ethernet")
    doctor = ["weft", "doctor", "--root", scratch, "--synthetic", "package:2 numa:1 core:2 pu:1"]

    nics = json.loads(host.run(*doctor, "--json", check=False).stdout)["nics"]
    works = [(nic["driver"], " ".join(nic["networks"][name]["works"] for name in ("udp", "dpdk", "verbs", "ud")))
             for nic in nics]
    assert works == [("mlx5_core", "yes yes yes yes"), ("mlx5_core", "yes no yes yes"), ("ice", "yes setup no yes"),
                     ("i40e", "yes setup no no"), ("bnxt_en", "yes setup setup setup"), ("efa", "no no no no"),
                     ("vfio-pci", "no yes no no"), ("other", "yes setup unknown yes"), ("rxe", "yes no yes yes")]
    assert (nics[0]["numa_node"], nics[5]["numa_node"]) == (1, None)
    assert "WEFT_TRUST=job" in nics[4]["networks"]["verbs"]["note"]

    text = host.run(*doctor, check=False).stdout
    assert "eth0, driver mlx5_core, NUMA node 1" in text
    assert "WEFT_DPDK_DEVICE=0000:07:00.0" in text and "WEFT_VERBS_DEVICE=irdma0 WEFT_LISTEN=ud::PORT" in text
