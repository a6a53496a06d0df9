package cli

import (
	"context"
	"fmt"

	"github.com/alecthomas/kong"

	"cairn/server/admin"
	"cairn/storage/base/terminal"
)

// takesAccessAway is the table of the commands whose changes wait for the secondary, because a failover would otherwise
// bring access back. 'user revoke' has its own result for that, and those that use other APIs call awaitSecondary.
func takesAccessAway(command *kong.Node) bool {
	if command == nil {
		return false
	}
	switch command.Target.Addr().Interface().(type) {
	case *userDisableCmd, *userDeleteCmd, *userPasswordCmd, *keysDisableCmd, *keysDeleteCmd,
		*ldapSetCmd, *ldapSyncCmd, *ldapRemoveCmd, *mappingRemoveCmd, *mappingAddCmd: // a mapped group can have a Deny
		return true
	}
	return false
}

// awaitingSecondary runs such a command, and fails if its change may not have reached the secondary.
func awaitingSecondary(d Deps, run func(Deps) error) error {
	d.unsent = new(string)
	if err := run(d); err != nil || *d.unsent == "" {
		return err
	}
	return unsentError(*d.unsent)
}

func unsentError(why string) error {
	return fmt.Errorf("the change is made here, but a failover would undo it, because %s. "+
		"cairn keeps sending it to the secondary: 'cairn replication status --wait' returns when it has arrived", why)
}

// awaitSecondary is for commands that take access away through S3 or IAM. Their credentials may lack access to the admin
// address, which is no reason to fail.
func (f *s3Flags) awaitSecondary(ctx context.Context, d Deps) error {
	d.unsent = new(string)
	client, err := f.client(d)
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, statusTimeout)
		defer cancel()
		err = admin.AwaitSecondary.Call(ctx, client, admin.None{})
	}
	if *d.unsent != "" {
		return unsentError(*d.unsent)
	}
	if err != nil {
		terminal.Fprintln(d.Stderr, "note: if this store has a secondary, check with 'cairn replication status --wait' that it has the change")
	}
	return nil
}
