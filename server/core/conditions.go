package core

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"cairn/cluster/controller/generation"
	"cairn/s3api/kms"
	"cairn/server/config"
	"cairn/server/lifecycle"
	"cairn/server/status"
	"cairn/server/status/conditions"
)

// troublesHere returns the conditions that only this node can detect. Every problem that a node can have belongs here.
// Package conditions has its row and its sentence.
func (c *Core) troublesHere(keysMissing string) []status.Trouble {
	all := []status.Trouble{
		{Name: "keys-missing", Text: cmp.Or(keysMissing, c.Escrow.LostSecret())},
		{Name: "old-key-shares", Text: c.Escrow.OldSharesWarning(c.Controller.Topology())},
		c.dataDir.trouble(),
		conditions.CryptoFault(c.WideGCM.Fault()),
		conditions.DirectoryFails(c.Directory.Trouble()),
		lifecycleTrouble(c.Lifecycle.Status().Rules),
		retrievalTrouble(c.Retriever.Failure()),
		conditions.UsersPartlyDisabled(c.Identities.PartlyDisabled()),
		c.revokedTrouble(),
		conditions.AuditUndelivered(c.Audit.Here()),
	}
	if c.env.UntrustedProxy != nil {
		all = append(all, status.Trouble{Name: "proxy-untrusted", Text: c.env.UntrustedProxy()})
	}
	if text := c.applyProblem.Load(); text != nil {
		all = append(all, status.Trouble{Name: "file-not-applied", Text: *text})
	}
	all = slices.Concat(all, c.quotas.Troubles(), c.History.Troubles(), c.KeyGuard.Troubles(), c.troublesOfOtherNodes())
	for _, s := range c.Keys.ServiceStates() {
		all = append(all, keyServiceTrouble(&s, c.env.Now()))
	}
	all = slices.DeleteFunc(all, func(t status.Trouble) bool { return t.Text == "" })
	for i := range all {
		all[i].Node = string(c.nodeID())
	}
	return all
}

// troublesOfOtherNodes returns what this node has noticed about the machines that call it.
func (c *Core) troublesOfOtherNodes() (all []status.Trouble) {
	for node, addresses := range c.Controller.Clones() {
		all = append(all, conditions.NodeCloned(node, addresses))
	}
	all = append(all, c.secondClusters()...)
	for node, addresses := range c.Controller.Successors() {
		all = append(all, conditions.SuccessorWaits(node, addresses))
	}
	for node, waits := range c.Controller.OtherGenerations() {
		all = append(all, conditions.OtherGeneration(node, c.Controller.GenerationState() == generation.Current, waits))
	}
	if c.node == nil {
		return all
	}
	for _, node := range c.Controller.OtherNodes() {
		if c.node.client.RunsOlderRelease(node) {
			all = append(all, conditions.OlderRelease(node))
		}
	}
	return all
}

// lifecycleTrouble omits the errors of the rules, which may name objects.
func lifecycleTrouble(all []lifecycle.RuleStatus) status.Trouble {
	var due int64
	var oldest time.Time
	waiting := false
	for _, r := range all {
		if !r.Late {
			continue
		}
		due += r.Due
		waiting = waiting || r.Waiting != ""
		if oldest.IsZero() || r.Oldest.Before(oldest) {
			oldest = r.Oldest
		}
	}
	return conditions.LifecycleLate(due, oldest, waiting)
}

func retrievalTrouble(f *lifecycle.RetrievalFailure) status.Trouble {
	if f == nil {
		return status.Trouble{}
	}
	return conditions.ArchiveUnreadable(f.Bucket, f.Key, f.Err, f.Count)
}

// SetApplyProblem sets the text of the condition file-not-applied; "" ends it.
func (c *Core) SetApplyProblem(text string) { c.applyProblem.Store(&text) }

func keyServiceTrouble(s *kms.ServiceState, now time.Time) status.Trouble {
	return conditions.KeyServiceFails(conditions.KeyService{
		Name: s.Name, Refuses: s.Health == kms.Refused, Unreachable: s.Health == kms.Unreachable, Why: s.Why, TokenExpires: s.Expires,
	}, now)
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
		return &conditions.UnreadyError{Cause: status.AuditFails, Err: err}
	}
	if err != nil {
		return &conditions.UnreadyError{Cause: status.AuditFails, Err: err, DataDir: c.cfg.DataDir}
	}
	if !c.serves || (c.cfg.DefaultEncryption != config.EncryptAES256 && !c.encrypted.Begun()) {
		return nil // data that is not encrypted can be read and written
	}
	if why := c.keysMissing(); why != "" {
		return &conditions.UnreadyError{Cause: status.KeysMissing, Err: errors.New(why)}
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
