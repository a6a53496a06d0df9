package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
)

// own detects whether a backup is written to a bucket of the store that it backs up. Addresses cannot show this: a
// store has several, may be behind a proxy, and its buckets may be mounted as directories. So own creates an empty file
// with a random name. If the rows that are read afterwards name this file, the place belongs to the store itself.
type own struct {
	place Location
	name  []byte
	tail  []byte // of the previous rows: a name may be divided between two writes
}

const probePrefix = "checking-"

// createOwnStoreProbe creates the file.
func createOwnStoreProbe(ctx context.Context, to Location) (*own, error) {
	o := &own{place: to, name: []byte(probePrefix + rand.Text())}
	return o, to.Put(ctx, string(o.name), nil)
}

// see returns an error if the rows name the file.
func (o *own) see(rows []byte) error {
	n := len(o.name) - 1
	joint := append(o.tail, rows[:min(n, len(rows))]...)
	if bytes.Contains(joint, o.name) || bytes.Contains(rows, o.name) {
		return fmt.Errorf("%s is in the store that is backed up: a backup there would be lost with it. Choose a bucket of another store, or a directory on another machine", o.place)
	}
	if len(rows) >= n {
		joint = rows
	}
	o.tail = append(o.tail[:0:0], joint[max(0, len(joint)-n):]...)
	return nil
}
