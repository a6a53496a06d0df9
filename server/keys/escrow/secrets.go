package escrow

import (
	"maps"
	"slices"

	"cairn/s3api/kms"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage/topology"
)

// LocalSecrets returns where this node keeps the secrets that its start needs. It never waits: its knowledge of the
// metadata is that of the last successful call of Safety. Without one, it assumes encrypted objects and no export.
func (k *Keeper) LocalSecrets() (all []status.Secret) {
	use, shares, self := k.use.Load(), k.state.Load(), string(k.cfg.Self)
	if use.root.Made && !use.root.Opens {
		return nil
	}
	metadata := k.cfg.MetadataEncrypted()
	generated := status.Secret{ID: shares.key, Name: "the generated keys", Nodes: []string{self}, Splits: shares.splits}
	if !k.isolated() {
		if generated.ID = secretID(k.cfg.ClusterKeys()[0]); generated.ID != shares.key {
			generated.Splits = nil // the CA has just been replaced
		}
	}
	// A cluster without TLS derives the seal key of its objects from the ID of the store.
	derived := k.isolated() && k.cfg.Settings.InCluster()
	generated.Metadata = metadata && use.sealKey == ""
	generated.Encrypts = use.root.Made && !use.root.Operators && !derived || generated.Metadata
	generated.Exported = use.isExported(generated.ID)
	if generated.ID == "" { // not read yet
		generated.ID = "node " + self
	}
	if generated.Encrypts || !derived {
		all = append(all, generated)
	}
	if use.sealKey != "" { // the shares are useless without it, even if it does not seal the master keys yet
		all = append(all, status.Secret{ID: use.sealKey, Name: "your seal key " + use.sealKey, Nodes: []string{self},
			Disks: map[string]string{self: string(k.sealKeyDisks)}, Exported: k.isSealKeyExported(use), Encrypts: use.root.Made || metadata, Metadata: metadata})
	}
	return all
}

// secretID returns the fingerprint under which the drives and the record of an export know a generated secret.
func secretID(secret []byte) string { return kms.Fingerprint(copyKey(secret)) }

// Secrets merges the secrets that the nodes have reported.
func Secrets(reports map[topology.NodeID]*overview.NodeReport) (all []status.Secret) {
	nodes := slices.Sorted(maps.Keys(reports))
	for _, node := range nodes {
		for _, s := range reports[node].Secrets {
			i := slices.IndexFunc(all, func(o status.Secret) bool { return o.ID == s.ID })
			if i < 0 {
				i, all = len(all), append(all, status.Secret{ID: s.ID, Name: s.Name, Disks: map[string]string{}})
			}
			to := &all[i]
			to.Nodes, to.Exported, to.Encrypts = append(to.Nodes, s.Nodes...), to.Exported || s.Exported, to.Encrypts || s.Encrypts
			to.Metadata = to.Metadata || s.Metadata
			maps.Copy(to.Disks, s.Disks)
			for _, split := range s.Splits {
				to.Splits = addShares(to.Splits, split)
			}
		}
	}
	return all
}

// addShares adds drives to their split.
func addShares(splits []status.KeySplit, more status.KeySplit) []status.KeySplit {
	i := slices.IndexFunc(splits, func(o status.KeySplit) bool { return o.Name == more.Name })
	if i < 0 {
		i, splits = len(splits), append(splits, status.KeySplit{Name: more.Name, Need: more.Need})
	}
	splits[i].Drives = append(splits[i].Drives, more.Drives...)
	return splits
}
