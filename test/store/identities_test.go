package store

import (
	"testing"

	"cairn/test/testkit/iamtest"
)

// TestIdentities tests users, groups, roles and policies in the system group, in the same way as with rows in memory.
func TestIdentities(t *testing.T) {
	c, _ := open(t)
	iamtest.Conform(t, c.Meta)
}
