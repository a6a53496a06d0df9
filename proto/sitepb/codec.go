package sitepb

import "google.golang.org/protobuf/proto"

// fastCodec is the generated code of the messages in site.proto, which carry the versions. The other messages are rare
// or small, and are encoded by reflection.
type fastCodec interface {
	MarshalVT() ([]byte, error)
	UnmarshalVT([]byte) error
}

// Marshal encodes any message of this package.
func Marshal(m proto.Message) ([]byte, error) {
	if fast, ok := m.(fastCodec); ok {
		return fast.MarshalVT()
	}
	return proto.Marshal(m)
}

// Unmarshal decodes any message of this package into m, which must be empty.
func Unmarshal(data []byte, m proto.Message) error {
	if fast, ok := m.(fastCodec); ok {
		return fast.UnmarshalVT(data)
	}
	return proto.Unmarshal(data, m)
}
