package cli

import (
	"context"
	"io"
	"slices"
	"testing"

	"cairn/server/admin"
	"cairn/server/status"
)

// listing is a server that keeps the lists it was given.
type listing struct {
	all
	lost, fields []string
}

func (l *listing) handlers() []admin.Handler {
	return append(l.all.handlers(),
		admin.Recover.Handle(l.Recover),
		admin.GetInventory.Handle(l.Inventory),
	)
}

func (l *listing) Recover(_ context.Context, in admin.RecoverRequest) (status.RecoverPlan, error) {
	l.lost = in.Lost
	return status.RecoverPlan{}, nil
}

func (l *listing) Inventory(_ context.Context, q admin.InventoryQuery, _ io.Writer, ready func()) (int64, error) {
	ready()
	l.fields = q.Fields
	return 0, nil
}

// TestListsAreTrimmed: a space behind a comma belongs to no name.
func TestListsAreTrimmed(t *testing.T) {
	b := &listing{}
	dir, addr := runningAs(t, b)
	for _, args := range [][]string{{"recover", "--lost", "b1, b2", "--yes"}, {"inventory", "bucket", "--fields", " Size, ETag "}} {
		if code, out, errOut := run(t, Deps{}, append(args, "--data-dir", dir, "--admin", addr)...); code != ExitOK {
			t.Errorf("%q: exit %d\n%s%s", args, code, out, errOut)
		}
	}
	if !slices.Equal(b.lost, []string{"b1", "b2"}) || !slices.Equal(b.fields, []string{"Size", "ETag"}) {
		t.Errorf("lost %q, fields %q", b.lost, b.fields)
	}
}
