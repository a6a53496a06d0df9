package iam

import (
	"strconv"
	"testing"
)

func TestManyRevocationsDisplaceOnlyThoseOfTheirOwner(t *testing.T) {
	list := []revocationEntry{{Subject: "leaked", Owner: "ann"}}
	for i := range 2 * revocationsPerRow {
		list = addRevocation(list, revocationEntry{Subject: strconv.Itoa(i), Owner: "bob"})
	}
	if len(list) != revocationsPerRow || list[0].Owner != "ann" {
		t.Errorf("the row has %d entries from %+v on, want %d with ann's", len(list), list[0], revocationsPerRow)
	}
}
