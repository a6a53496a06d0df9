package sitepb

// Names of the calls in failover.proto.
const (
	CallHomes = "homes"
	CallRole  = "role"
	CallKeys  = "keys"
	CallJoin  = "join"
	CallItems = "items"
	CallApply = "apply"

	CallVersions = "versions"

	// CallUsage reads rows of the usage history, from format 4 on. Both messages are ApplyRequests. The request has one
	// item: the key after which rows are wanted, and the hash of the caller's rows there.
	CallUsage = "usage"
)
