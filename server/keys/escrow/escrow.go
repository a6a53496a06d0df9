// Package escrow keeps copies of a store's keys on its drives, so that the drives alone open the store. It also
// restores the key files of a data directory from these copies, and reports which failures would lose keys.
package escrow

import (
	"context"
	"log/slog"
	"time"

	"cairn/cluster/controller"
	"cairn/cluster/meta/metaclient"
	"cairn/cluster/net/pki"
	"cairn/s3api/kms"
	"cairn/server/config"
	"cairn/server/status/overview"
	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// Config contains the dependencies of a Keeper.
type Config struct {
	FS         vfsx.FS
	Settings   *config.Config
	Self       topology.NodeID
	Controller *controller.Controller
	Meta       *metaclient.Client
	Keys       *kms.Service
	Now        func() time.Time
	Logger     *slog.Logger

	Boot    string                           // see topology.Hardware
	DisksOf func(path string) topology.Disks // called only by NewKeeper; may be nil

	MetadataEncrypted func() bool                // whether this node has or had encrypted metadata files
	CheckFileKeys     func() ([]error, []string) // vfsx.Encrypted.CheckKeys

	InUse        *KeysInUse
	IdentityKeys func() ([]seal.Key, error) // the keys that seal the store's keys
	ClusterKeys  func() [][]byte            // the keys that seal the cluster CA; called only in a cluster
	Authority    func() pki.Record          // the cluster CA; called only in a cluster
	NodeReports  func(context.Context, *topology.Topology) map[topology.NodeID]*overview.NodeReport
}
