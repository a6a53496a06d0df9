package failover

import (
	"bytes"
	"cmp"
	"context"
	"crypto/subtle"
	"encoding/binary"
	"slices"
	"strings"

	"cairn/proto/sitepb"
	"cairn/s3api/auth/iam"
	"cairn/s3api/objects/rows"
)

// A former primary must know which of its settings the new one has never received, including those that it has deleted.
// So each store keeps a table of hashes of the settings that both had last. Its size is fixed. Items that share a slot
// can only make the list for the operator longer.
const (
	sharedKey = "mirror/shared"

	slotCount = 2048 // one half for buckets, and one for the rows of package iam
	slotBytes = 6

	droppedMax     = 500
	droppedFurther = "further ones"
)

// sharedRow is written quietly. Earlier releases ignore it.
type sharedRow struct {
	Slots []byte `json:"slots"`
}

func slotOf(key string) int {
	slot := int(binary.BigEndian.Uint16(digest([]byte(key)))) % (slotCount / 2)
	if strings.HasPrefix(key, bucketPrefix) {
		return slot + slotCount/2
	}
	return slot
}

// slots returns the table of the snapshot's items.
func (snap *snapshot) slots() []byte {
	table := make([]byte, slotCount*slotBytes)
	for key, value := range snap.items {
		slot := table[slotOf(key)*slotBytes:][:slotBytes]
		subtle.XORBytes(slot, slot, digest(append(digest(value), key...)))
	}
	return table
}

// recordShared records the table of settings that the other store has too.
func (s *Service) recordShared(ctx context.Context, slots []byte) error {
	return rows.Change(ctx, rows.Quiet(s.cfg.Meta), operation, func(t *rows.Tx) error {
		if row, err := rows.GetOrNew[sharedRow](t, sharedKey); err != nil || bytes.Equal(row.Slots, slots) {
			return err
		}
		return t.Put(sharedKey, &sharedRow{slots})
	})
}

// holdUnsent begins the hold of a primary that learns of its successor. It cannot read all settings in the transaction
// that stops their changes, so every slot counts as unsent until narrowUnsent.
func (s *Service) holdUnsent(t *rows.Tx) error {
	return editHold(t, func(st *authority) error {
		st.hold.returned(s.cfg.Meta.NowMS())
		if !slices.Contains(st.Behind, st.role.Peer) { // otherwise, that store has later settings of this one
			st.hold.Unsent = []int{allSlots}
		}
		return nil
	})
}

// allSlots is the only element of holdRow.Unsent before narrowUnsent.
const allSlots = -1

// narrowUnsent finds the slots with unsent changes. It must precede the first change by the new primary.
func (s *Service) narrowUnsent(ctx context.Context) error {
	before, err := s.freshAuthority(ctx)
	if err != nil || !slices.Contains(before.hold.Unsent, allSlots) {
		return err
	}
	snap, err := s.snapshot(ctx)
	if err != nil {
		return err
	}
	own := snap.slots()
	return rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error {
		shared, err := rows.GetOrNew[sharedRow](t, sharedKey)
		if err != nil || len(shared.Slots) != len(own) {
			return err
		}
		return editHold(t, func(st *authority) error {
			if !slices.Contains(st.hold.Unsent, allSlots) {
				return nil
			}
			st.hold.Unsent = nil
			for at := 0; at < len(own); at += slotBytes {
				if !bytes.Equal(own[at:at+slotBytes], shared.Slots[at:at+slotBytes]) {
					st.hold.Unsent = append(st.hold.Unsent, at/slotBytes)
				}
			}
			return nil
		})
	})
}

// recordDropped lists the unsent changes that items of the new primary are about to replace.
func (s *Service) recordDropped(ctx context.Context, items []*sitepb.Item) error {
	return rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error {
		return editHold(t, func(st *authority) error { return st.hold.addDropped(t, items) })
	})
}

func (h *holdRow) addDropped(t *rows.Tx, items []*sitepb.Item) error {
	for _, item := range items {
		if !slices.Contains(h.Unsent, allSlots) && !slices.Contains(h.Unsent, slotOf(item.Key)) {
			continue
		}
		title, err := iam.DescribeLostRevocation(t, item.Key, item.Value)
		if err != nil {
			return err
		}
		title = cmp.Or(title, iam.DescribeWidening(item.Key, item.Value))
		if name, is := strings.CutPrefix(item.Key, bucketPrefix); is && len(item.Value) > 0 {
			title = "settings of bucket " + name
		}
		if title = printable(title); title != "" && len(h.Dropped) >= droppedMax {
			title = droppedFurther
		}
		if title != "" && !slices.Contains(h.Dropped, title) {
			h.Count, h.Dropped = h.Count+1, append(h.Dropped, title)
		}
	}
	return nil
}
