package core

import (
	"cairn/proto/nodepb"
	"cairn/server/config"
)

// Clients may ask any node, so all nodes of a cluster need the same root credentials. A node gets them when it joins;
// an operator may configure others.

// Root returns the root credentials that are in use. Those of a node that joined in this start are the cluster's.
func (c *Core) Root() config.Credentials {
	return config.Credentials{AccessKey: c.cfg.RootAccessKey, SecretKey: c.cfg.RootSecretKey}
}

func rootKeys(cfg *config.Config) *nodepb.RootKeys {
	if cfg.RootAccessKey == "" {
		return nil
	}
	return &nodepb.RootKeys{AccessKey: cfg.RootAccessKey, SecretKey: cfg.RootSecretKey}
}

// takeRoot makes this node, which has just joined the cluster, use the cluster's root credentials, unless the operator
// has configured other ones.
func (n *node) takeRoot(root *nodepb.RootKeys) error {
	c := n.c
	theirs, ours := config.Credentials{AccessKey: root.GetAccessKey(), SecretKey: root.GetSecretKey()}, c.Root()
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
