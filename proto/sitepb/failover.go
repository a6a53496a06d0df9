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
)
