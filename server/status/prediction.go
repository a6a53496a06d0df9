package status

// Prediction is what a new store on some drives would offer for STANDARD, before reserves and metadata. It is the
// output of 'cairn plan'. Its tolerance holds for all classes but ONEZONE_IA, and Protection.Planned for STANDARD.
type Prediction struct {
	Machines  int   `json:"machines"` // with drives for objects
	Witnesses int   `json:"witnesses,omitempty"`
	Drives    int   `json:"drives"`
	RawBytes  int64 `json:"raw_bytes"`
	Outcome
	Classes      []ClassSpace `json:"classes,omitempty"`      // STANDARD first
	Media        *Media       `json:"media,omitempty"`        // absent if no drive has a label
	Alternatives []Outcome    `json:"alternatives,omitempty"` // the other levels that the drives can give

	ZoneCost string `json:"zone_cost,omitempty"` // in sentences, if the level zone would give much more space
}

// ClassSpace is the space that large objects take in storage classes that share their placement groups.
type ClassSpace struct {
	Classes  []string `json:"classes"`
	Scheme   string   `json:"scheme"`   // "10+2"; unequal drives can have several
	Overhead float64  `json:"overhead"` // bytes on drives for each stored byte, before compression
}
