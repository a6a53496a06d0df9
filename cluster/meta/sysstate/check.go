package sysstate

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// checking is the state of one check of all rows.
type checking struct {
	found func(what, why string)
	there map[string]bool // raw keys of all rows except outcomes, of which there are many
	refs  [][2]string     // a row that is needed, and the row that needs it

	plaintext bool
	joined    bool              // nodes have joined the store, or may
	nodes     map[string]string // nodes with drives, with the key of one of these drives
	ranges    []topology.Group
	commands  map[string]int64 // by outcome: when it was recorded
	ages      map[string]int64 // likewise, according to the rows by which outcomes expire
}

// Check examines every row of the system group and calls found for each one that is damaged, missing or inconsistent
// with others. r must show a single point in time. Check decodes the rows of identities but does not examine them,
// because only packages iam and kms know what they mean. An error means that the rows could not be read. plaintext
// means that nodes do not encrypt their connections, so there is no certificate authority.
func Check(r pebble.Reader, plaintext bool, found func(what, why string)) error {
	c := &checking{found: found, plaintext: plaintext, there: map[string]bool{}, nodes: map[string]string{}, commands: map[string]int64{}, ages: map[string]int64{}}
	s := span()
	if err := scan(r, s.Start, s.End, func(k, v []byte) (bool, error) {
		if err := c.row(k, v); err != nil {
			found(rowName(k), err.Error())
		}
		return true, nil
	}); err != nil {
		return err
	}
	c.need(key(kindStore), "the store")
	c.need(key(kindClock), "the system group")
	c.need(groupKey(uint64(topology.SystemGroup)), "the system group")
	c.cluster()
	for _, ref := range c.refs {
		if !c.there[ref[0]] {
			c.there[ref[0]] = true // reported once
			found(rowName([]byte(ref[0])), "the row is missing, and "+ref[1]+" refers to it")
		}
	}
	c.outcomes()
	c.coverage()
	return nil
}

func (c *checking) need(k []byte, by string) { c.refs = append(c.refs, [2]string{string(k), by}) }

// rowName describes a row with the terms of the package documentation.
func rowName(k []byte) string {
	if len(k) < 2 {
		return fmt.Sprintf("row %q", k)
	}
	names := map[byte]string{
		kindStore: "the store's row", kindClock: "the clock", kindNode: "node", kindToken: "join token", kindCA: "the cluster CA", kindDrive: "drive", kindPG: "placement group",
		kindGroup: "metadata group", kindBucket: "bucket", kindName: "name of bucket", kindOwner: "owner of bucket", kindPending: "mark of changed bucket", kindLifecycle: "mark of lifecycle rules of bucket",
		kindTarget: "event target", kindNamed: "mark of event target", kindIdentity: "identity", kindGone: "deleted bucket", kindOutcome: "outcome", kindAge: "age of outcome",
		kindChange: "change of the topology",
	}
	name, rest := names[k[1]], k[2:]
	switch k[1] {
	case kindStore, kindClock, kindCA:
		return name
	case kindPG, kindChange:
		if len(rest) == 4 {
			return fmt.Sprint(name, " ", binary.BigEndian.Uint32(rest))
		}
	case kindGroup, kindBucket, kindPending, kindLifecycle:
		if len(rest) == 8 {
			return fmt.Sprint(name, " ", binary.BigEndian.Uint64(rest))
		}
	case kindNode, kindName, kindTarget, kindIdentity, kindGone:
		return name + " " + string(rest)
	case kindDrive, kindToken, kindOutcome, kindAge:
		return fmt.Sprintf("%s %x", name, rest)
	}
	return fmt.Sprintf("%s %q", name, rest)
}

// row decodes a row and records which other rows it needs.
func (c *checking) row(k, v []byte) error {
	if len(k) < 2 {
		return errors.New("the key is damaged")
	}
	if k[1] != kindOutcome && k[1] != kindAge {
		c.there[string(k)] = true
	}
	switch k[1] {
	case kindStore:
		return (&metapb.SysStore{}).UnmarshalVT(v)
	case kindClock:
		return (&metapb.GroupClock{}).UnmarshalVT(v)
	case kindNode:
		row := newNode()
		err := row.UnmarshalVT(v)
		c.joined = c.joined || len(row.JoinKey) > 0
		return err
	case kindToken:
		c.joined = true
		return (&metapb.SysToken{}).UnmarshalVT(v)
	case kindCA:
		return (&metapb.SysCA{}).UnmarshalVT(v)
	case kindTarget:
		return (&metapb.SysTarget{}).UnmarshalVT(v)
	case kindIdentity:
		return (&metapb.SysIdentity{}).UnmarshalVT(v)
	case kindGone:
		return (&metapb.SysGone{}).UnmarshalVT(v)
	case kindChange:
		_, err := decodeChange(v)
		return err
	case kindDrive:
		return c.drive(v)
	case kindPG:
		return c.placementGroup(v)
	case kindGroup:
		return c.group(v)
	case kindBucket:
		return c.bucket(v)
	case kindName, kindOwner, kindPending, kindLifecycle, kindNamed:
		return c.index(k, v)
	case kindOutcome:
		row := &metapb.OutcomeRow{}
		err := row.UnmarshalVT(v)
		c.commands[string(k[2:])] = row.AtMs
		return err
	case kindAge:
		if len(k) != 2+8+len(storage.CommandID{}) {
			return errors.New("the key is damaged")
		}
		c.ages[string(k[10:])] = int64(binary.BigEndian.Uint64(k[2:]))
		return nil
	}
	return errors.New("a kind of row that this release does not know")
}

func (c *checking) drive(v []byte) error {
	row := &metapb.SysDrive{}
	if err := row.UnmarshalVT(v); err != nil {
		return err
	}
	d, err := driveFromRow(row)
	if err == nil && d.State != topology.DriveRemoved {
		c.nodes[row.Node] = string(driveKey(row.Id))
	}
	return err
}

// cluster adds what a store of several nodes needs. A single-node store does not record its node.
func (c *checking) cluster() {
	if !c.joined {
		return
	}
	if !c.plaintext {
		c.need(key(kindCA), "the nodes that joined the cluster")
	}
	for node, drive := range c.nodes {
		c.need(nodeKey(node), rowName([]byte(drive)))
	}
}

func (c *checking) placementGroup(v []byte) error {
	row := &metapb.SysPG{}
	if err := row.UnmarshalVT(v); err != nil {
		return err
	}
	pg, err := PGFromRow(row)
	for _, id := range pg.Drives {
		c.need(driveKey(id[:]), fmt.Sprintf("placement group %d", row.Id))
	}
	return err
}

func (c *checking) group(v []byte) error {
	row := &metapb.SysGroup{}
	if err := row.UnmarshalVT(v); err != nil {
		return err
	}
	g, err := GroupFromRow(row)
	for _, r := range g.Replicas {
		c.need(driveKey(r.Drive[:]), fmt.Sprintf("metadata group %d", row.Id))
	}
	if g.ID != topology.SystemGroup {
		c.ranges = append(c.ranges, g)
	}
	return err
}

func (c *checking) bucket(v []byte) error {
	row := &metapb.SysBucket{}
	if err := row.UnmarshalVT(v); err != nil {
		return err
	}
	by := "bucket " + row.Name
	c.need(nameKey(row.Name), by)
	c.need(ownerKey(row.Owner, row.Name), by)
	if row.State != metapb.BucketState_BUCKET_ACTIVE {
		c.need(pendingKey(row.Id), by)
	}
	if row.Lifecycle != nil {
		c.need(lifecycleKey(row.Id), by)
	}
	for _, rule := range row.Notification.GetRules() {
		c.need(namedKey(targetOf(rule), row.Id), by)
	}
	return nil
}

// index checks a row of an index of buckets.
func (c *checking) index(k, v []byte) error {
	id := v
	switch k[1] {
	case kindPending, kindLifecycle:
		id = k[2:]
	case kindNamed:
		id = k[max(2, len(k)-8):]
	}
	if len(id) != 8 {
		return errors.New("the row is damaged: it names no bucket")
	}
	c.need(bucketKey(binary.BigEndian.Uint64(id)), rowName(k))
	return nil
}

// outcomes checks that each outcome will expire, and only when it should.
func (c *checking) outcomes() {
	for id, at := range c.commands {
		if age, ok := c.ages[id]; !ok || age != at {
			c.found(rowName(ageKey(at, []byte(id))), "the row is missing: the outcome of the command never expires")
		}
	}
	for id, at := range c.ages {
		if _, ok := c.commands[id]; !ok {
			c.found(rowName(outcomeKey([]byte(id))), fmt.Sprintf("the row is missing: a repetition of the command of %d would run twice", at))
		}
	}
}

// coverage checks that every key belongs to exactly one range.
func (c *checking) coverage() {
	if len(c.ranges) == 0 {
		c.found("ranges", "no range is recorded: the store finds no object")
		return
	}
	slices.SortFunc(c.ranges, func(a, b topology.Group) int { return a.Bounds.Start.Compare(b.Bounds.Start) })
	at := topology.Pos{}
	for i, g := range c.ranges {
		switch d := g.Bounds.Start.Compare(at); {
		case i > 0 && at == topology.Pos{}, d < 0:
			c.found(fmt.Sprintf("metadata group %d", g.ID), fmt.Sprintf("its range overlaps that of group %d", c.ranges[max(i-1, 0)].ID))
		case d > 0:
			c.found("ranges", fmt.Sprintf("no range is recorded for the keys from bucket %d %q up to bucket %d %q", at.Bucket, string(at.Key), g.Bounds.Start.Bucket, string(g.Bounds.Start.Key)))
		}
		at = g.Bounds.End
	}
	if at != (topology.Pos{}) {
		c.found("ranges", fmt.Sprintf("no range is recorded for the keys from bucket %d %q on", at.Bucket, string(at.Key)))
	}
}
