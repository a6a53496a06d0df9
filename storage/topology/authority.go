package topology

// Authority is the public information about a cluster CA that replaced a previous one.
type Authority struct {
	Certificate []byte // X.509, DER: certificate of the CA that signs
	// Set only while nodes change over from the previous CA:
	Before     []byte   // X.509, DER: certificate of the previous CA
	Handover   []byte   // X.509, DER: certificate of the CA that signs, signed by the previous CA
	Waiting    []NodeID // nodes without a certificate from the CA that signs
	OnlyRenews bool     // with certificates of the previous CA, those nodes can only renew them
}
