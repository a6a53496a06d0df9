package core

import (
	"context"
	"errors"

	"cairn/server/config"
	"cairn/server/keys/escrow"
	"cairn/server/recovery/backup"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

// BackupKey returns a new key for a backup. The key of the users' secrets opens it: every node has that one, an export
// restores it, and the drives keep its predecessors. The operator's seal key would make old backups useless when it is
// replaced.
func (c *Core) BackupKey(context.Context) (backup.Key, error) {
	var keys []seal.Key
	var err error
	switch {
	case c.node == nil:
		var key seal.Key
		key, err = c.localSealKey(escrow.UsersKey(), true)
		keys = []seal.Key{key}
	case c.cfg.ClusterPlaintext:
		keys, err = c.plaintextBackupKeys()
	default:
		keys = c.node.keysOf(escrow.UsersKeyLabel)
	}
	if err != nil {
		return backup.Key{}, err
	}
	return backup.NewKey(keys), nil
}

// plaintextBackupKeys returns the keys for the backups of a cluster without TLS, in which the key of the users' secrets
// is no secret. Only the root credentials are on all nodes, but they can change. So this node's keys open a backup too.
func (c *Core) plaintextBackupKeys() ([]seal.Key, error) {
	keys, err := c.operatorSealKeys()
	own, ownErr := c.localSealKey(escrow.MetadataKey(), false)
	if ownErr == nil {
		keys = append(keys, own)
	} else if !errs.Is(ownErr, errs.NotFound) {
		err = errors.Join(err, ownErr)
	}
	return append(keys, rootBackupKeys(c.Root())...), err
}

func rootBackupKeys(root config.Credentials) []seal.Key {
	if root.SecretKey == "" {
		return nil
	}
	return []seal.Key{escrow.DeriveKey([]byte(root.SecretKey), "cairn: metadata backups, 1")}
}

// unlockBackup opens a backup with the keys that the data directory and the drives of a stopped node have.
func (c *Core) unlockBackup(b *backup.Backup, drives []string) error {
	own, err := c.operatorSealKeys()
	if err != nil {
		return err
	}
	root := c.Root()
	if root.SecretKey == "" {
		root, _ = config.ReadCredentials(c.cfg.DataDir) // the other keys usually suffice
	}
	keys := escrow.SealKeysOfNode(c.env.FS, c.cfg.DataDir, drives, escrow.StartKeys{SealKeys: own})
	return b.Unlock(append(keys, rootBackupKeys(root)...))
}
