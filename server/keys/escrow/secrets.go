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
	// The export may be one of an earlier release, which needs a running server. A node cannot start without this secret.
	mayLack := k.cfg.Settings.InCluster() && k.cfg.Controller.Topology().Format < topology.Format5
	generated.Exported = k.isExported(use, generated.ID) && !mayLack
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
	for _, node := range nodes {
		if r := reports[node]; len(r.Secrets) == 0 && r.Keys == "" {
			addOlderNode(all, node, r)
		}
	}
	return all
}

// addOlderNode adds a node of a release before 0.5.0, which reports only the split that all its drives have.
func addOlderNode(all []status.Secret, node topology.NodeID, r *overview.NodeReport) {
	for i := range all {
		s := &all[i]
		if at := slices.IndexFunc(s.Splits, func(o status.KeySplit) bool { return o.Name == r.Shares }); at >= 0 {
			s.Nodes = append(s.Nodes, string(node))
			for _, d := range r.Drives {
				if d.ID != "" {
					s.Splits[at].Drives = append(s.Splits[at].Drives, d.ID)
				}
			}
		}
	}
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
