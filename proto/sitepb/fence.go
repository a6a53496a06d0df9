package sitepb

import "google.golang.org/protobuf/proto"

// WithFence appends a fence to the encoded message of a call or a response. f may be nil.
func WithFence(message []byte, f *Fence) ([]byte, error) {
	envelope, err := proto.Marshal(&Envelope{Fence: f})
	return append(message, envelope...), err
}

// FenceOf returns the fence in the encoded message of a call or a response, or nil.
func FenceOf(message []byte) (*Fence, error) {
	var envelope Envelope
	// All other fields of the message are unknown here, and need not be copied.
	err := proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(message, &envelope)
	return envelope.Fence, err
}
