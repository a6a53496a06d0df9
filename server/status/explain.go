package status

import "time"

// Explanation describes why a user or role is allowed to do something, or is not.
type Explanation struct {
	Allowed  bool   `json:"allowed"`
	Who      string `json:"who"` // ARN of a user or role, or an account's name
	Action   string `json:"action,omitempty"`
	Resource string `json:"resource,omitempty"`
	Why      string `json:"why"`

	Groups      []string `json:"mapped_groups,omitempty"`
	OtherGroups []string `json:"other_mapped_groups,omitempty"` // that other sessions of the role can have

	Request *RefusedRequest `json:"request,omitempty"` // if it explains a request that was denied
}

// RefusedRequest is a request that was denied because of its caller.
type RefusedRequest struct {
	ID        string    `json:"id"`
	Time      time.Time `json:"time"`
	Operation string    `json:"operation"`
	Client    string    `json:"client"` // address and port
}
