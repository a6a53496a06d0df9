package core

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"cairn/cluster/controller/generation"
	"cairn/s3api/kms"
	"cairn/server/config"
	"cairn/server/status"
)

// troublesHere returns the conditions that only this node can detect. Every problem that a node can have belongs here,
// under the name of its row in package conditions.
func (c *Core) troublesHere(keysMissing string) (all []status.Trouble) {
	add := func(name, subject, text string) {
		if text != "" {
			all = append(all, status.Trouble{Name: name, Node: string(c.nodeID()), Subject: subject, Text: text})
		}
	}
	add("keys-missing", "", cmp.Or(keysMissing, c.Escrow.LostSecret()))
	add("old-key-shares", "", c.Escrow.OldSharesWarning(c.Controller.Topology()))
	if text := c.dataDir.text(); text != "" {
		all = append(all, status.Trouble{Name: "data-directory-full", Node: string(c.nodeID()), Text: text, Drive: c.driveOnDataDirDisk()})
	}
	add("data-directory-unusable", "", c.dataDir.standInText())
	add("crypto-fault", "", assemblyWarning(c.WideGCM.Fault()))
	add("directory", "", c.directoryTrouble())
	add("lifecycle-late", "", lifecycleTrouble(c.Lifecycle.Status().Rules))
	add("archive-unreadable", "", retrievalTrouble(c.Retriever.Failure()))
	if users := c.Identities.PartlyDisabled(); len(users) > 0 {
		add("users-partly-disabled", "passwords", fmt.Sprintf("An earlier release has disabled only the keys of %s (%d in all). "+
			"To end a user's password and links too, run 'cairn user disable NAME'. To keep them, add --key with one of its keys",
			strings.Join(users[:min(len(users), 10)], ", "), len(users)))
	}
	add("credentials-revoked", "", c.revokedTrouble())
	add("audit", "", auditTrouble(c.Audit.Here()))
	if c.env.UntrustedProxy != nil {
		add("proxy-untrusted", "", c.env.UntrustedProxy())
	}
	if text := c.applyProblem.Load(); text != nil {
		add("file-not-applied", "", *text)
	}
	for _, t := range slices.Concat(c.quotas.Troubles(), c.History.Troubles(), c.KeyGuard.Troubles()) {
		add(t.Name, t.Subject, t.Text)
	}
	for node, addresses := range c.Controller.Clones() {
		add("node-cloned", string(node), fmt.Sprintf("cairn has rejected the clone at %s, which stays out of the cluster. Shut it down. If that machine is the original, its log says how to bring it back", strings.Join(addresses, ", ")))
	}
	for node, text := range c.secondClusters() {
		add("second-cluster", string(node), text)
	}
	for node, addresses := range c.Controller.Successors() {
		add("node-away", string(node), fmt.Sprintf("A new machine at %s waits to take its place, and its log says when. "+
			"Stop that machine if it only lacks a mount or has the wrong name", strings.Join(addresses, ", ")))
	}
	for node, waits := range c.Controller.OtherGenerations() {
		text := "It is running, but the store was recovered or restored without it. It rejoins once all metadata is available"
		if c.Controller.GenerationState() != generation.Current {
			text = "It is running, but in another generation of the metadata than this node. 'cairn recover' shows both sides"
		} else if waits {
			text = fmt.Sprintf("It has changes that a recovery or restore lacks. To give them up, run 'cairn rejoin %s'. "+
				"'cairn recover' shows both sides", node)
		}
		add("node-away", string(node), text)
	}
	for _, s := range c.Keys.ServiceStates() {
		add("key-service", s.Name, keyServiceTrouble(&s, c.env.Now()))
	}
	return all
}

// SetApplyProblem sets the text of the condition file-not-applied; "" ends it.
func (c *Core) SetApplyProblem(text string) { c.applyProblem.Store(&text) }

// tokenSoon is how long before a key service's token expires operators are notified.
const tokenSoon = 7 * 24 * time.Hour

// keyServiceTrouble returns what is wrong with a key service, and what to do.
func keyServiceTrouble(s *kms.ServiceState, now time.Time) string {
	const lost = "Objects that are encrypted with its keys cannot be read until then"
	switch {
	case s.Health == kms.Refused:
		return fmt.Sprintf("It rejects cairn's requests: %s. Correct its policies, or give cairn a new token (docs/keys.md). %s", s.Why, lost)
	case s.Health == kms.Unreachable:
		return fmt.Sprintf("It is unreachable: %s. Check the service and the network. %s", s.Why, lost)
	case !s.Expires.IsZero() && s.Expires.Sub(now) < tokenSoon:
		return fmt.Sprintf("Its token expires on %s, and cannot be renewed: give cairn a new one (docs/keys.md). Afterwards, objects that are encrypted with its keys cannot be read", s.Expires.UTC().Format("2006-01-02 15:04 UTC"))
	}
	return ""
}

// auditTrouble returns what is wrong with the audit records of a node that serves requests.
func auditTrouble(a *status.AuditNode) string {
	switch {
	case a.Refusing != "": // Ready reports it
	case a.Dropped > 0:
		return fmt.Sprintf("%d audit records were dropped since the start: see 'cairn audit status'", a.Dropped)
	case a.Trouble != "":
		return a.Trouble + ". The records wait: see 'cairn audit status'"
	}
	return ""
}

// refusing returns why this node responds to every request with 503, although the store itself could serve it.
func (c *Core) refusing() error {
	if !c.made.Load() {
		return nil
	}
	err := c.Audit.Admit()
	if c.Audit.Departing() {
		return err
	}
	if err == nil && c.dataDir.out.Load() && c.Audit.Holds() { // otherwise, only the first request would notice
		err = errors.New("no space left")
	}
	if err != nil && c.cfg.StandIn.Dir != "" {
		return fmt.Errorf("requests are rejected because they cannot be recorded: %w. Mount or replace its disk, and restart the server", err)
	}
	if err != nil {
		return fmt.Errorf("requests are rejected because they cannot be recorded: %w. Free space in the data directory %s, or see 'cairn audit status'", err, c.cfg.DataDir)
	}
	if !c.serves || c.cfg.DefaultEncryption != config.EncryptAES256 && !c.encrypted.Begun() {
		return nil // data that is not encrypted can be read and written
	}
	if why := c.keysMissing(); why != "" {
		return errors.New("objects can be neither read nor written without the encryption keys: " + why)
	}
	return nil
}

// served returns why this node serves no clients now, according to its network interfaces.
func (c *Core) served() error {
	if c.env.Ready != nil {
		return c.env.Ready()
	}
	return c.Ready()
}

// keysStatus returns escrow.Safety for status, or nil if there are no keys or their state cannot be determined now.
func (c *Core) keysStatus(ctx context.Context) *status.Keys {
	ctx, cancel := context.WithTimeout(ctx, keysWait)
	defer cancel()
	keys, _ := c.Escrow.Safety(ctx) // nil after an error
	return keys
}
