package config

import (
	"slices"

	"cairn/cluster/controller"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// ResolveDrives is cfg.DriveList, except that a node keeps the drives in its data directory when its zone changes.
// Their paths contain the name of a zone.
func ResolveDrives(fs vfsx.FS, cfg Config) ([]DriveSpec, error) {
	if cfg.InCluster() && len(cfg.Drives) == 0 {
		if have := controller.DirectoryZones(fs, cfg.DataDir, topology.NodeID(cfg.Node)); len(have) > 0 && !slices.Contains(have, cfg.Zone) {
			cfg.Zone = have[0]
		}
	}
	return cfg.DriveList()
}
