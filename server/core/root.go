package core

import (
	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/nodepb"
	"cairn/s3api/auth/policy"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/server/status/conditions"
	"cairn/storage/topology"
)

// Clients may ask any node, so all nodes of a cluster need the same root credentials. A node gets them when it joins;
// an operator may configure others.

// Root returns the root credentials that are in use. Those of a node that joined in this start are the cluster's.
func (c *Core) Root() config.Credentials {
	if keys := c.reloadedRoot.Load(); keys != nil {
		return *keys
	}
	return config.Credentials{AccessKey: c.cfg.RootAccessKey, SecretKey: c.cfg.RootSecretKey}
}

// SetRoot replaces the root credentials of the configuration.
func (c *Core) SetRoot(keys config.Credentials) { c.reloadedRoot.Store(&keys) }

// SetRevokedAccounts sets the accounts whose configured credentials were revoked, for the condition credentials-revoked.
func (c *Core) SetRevokedAccounts(names []string) { c.revoked.Store(&names) }

// IsRevokedHere reports whether this node's copy of the system group has the revocation of a configured key. It needs
// no majority. The copy may be outdated, but a revocation is never undone.
func (c *Core) IsRevokedHere(k *policy.ConfiguredKey) (revoked bool) {
	err := c.Groups.ReadLocal(topology.SystemGroup, func(r pebble.Reader) (err error) {
		revoked, err = c.Identities.ConfiguredKeyRevokedIn(sysstate.NewView(r), k)
		return err
	})
	return err == nil && revoked
}

func (c *Core) revokedTrouble() status.Trouble {
	names := c.revoked.Load()
	if names == nil {
		return status.Trouble{}
	}
	return conditions.CredentialsRevoked(*names)
}

// rootMark returns the present value of Env.Root.
func (c *Core) rootMark() string {
	if keys := c.reloadedRoot.Load(); keys != nil {
		return keys.Mark()
	}
	return c.env.Root
}

func (c *Core) rootKeys() *nodepb.RootKeys {
	keys := c.Root()
	if keys.AccessKey == "" {
		return nil
	}
	return &nodepb.RootKeys{AccessKey: []byte(keys.AccessKey), SecretKey: []byte(keys.SecretKey)}
}

// takeRoot makes this node, which has just joined the cluster, use the cluster's root credentials, unless the operator
// has configured other ones.
func (n *node) takeRoot(root *nodepb.RootKeys) error {
	c := n.c
	theirs, ours := config.Credentials{AccessKey: string(root.GetAccessKey()), SecretKey: string(root.GetSecretKey())}, c.Root()
	if theirs.AccessKey == "" || ours.AccessKey == "" || theirs == ours {
		return nil
	}
	if kept, err := config.ReadCredentials(c.cfg.DataDir); err != nil || kept != ours { // configured: status warns
		return nil
	}
	if err := config.PutCredentials(c.cfg.DataDir, theirs); err != nil {
		return err
	}
	c.cfg.RootAccessKey, c.cfg.RootSecretKey, c.env.Root = theirs.AccessKey, theirs.SecretKey, theirs.Mark()
	c.env.Logger.Info("using the root credentials of the cluster", "file", n.path(config.CredentialsFile))
	return nil
}
