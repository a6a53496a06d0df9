package metapb

import (
	"slices"

	"google.golang.org/protobuf/proto"
)

// Equal is proto.Equal for two messages of the same type, which slices.EqualFunc requires.
func Equal[M proto.Message](a, b M) bool { return proto.Equal(a, b) }

// Contains reports whether the list has a message that equals m.
func Contains[M proto.Message](list []M, m M) bool {
	return slices.ContainsFunc(list, func(other M) bool { return proto.Equal(other, m) })
}
