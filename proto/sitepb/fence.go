package sitepb

// WithFence appends a fence to the encoded message of a call or a response. f may be nil.
func WithFence(message []byte, f *Fence) ([]byte, error) {
	envelope, err := (&Envelope{Fence: f}).MarshalVT()
	return append(message, envelope...), err
}

// FenceOf returns the fence in the encoded message of a call or a response, or nil.
func FenceOf(message []byte) (*Fence, error) {
	var envelope Envelope
	err := envelope.UnmarshalVT(message)
	return envelope.Fence, err
}
