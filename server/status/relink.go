package status

// RelinkResult is the result of a search for the data of restored objects.
type RelinkResult struct {
	Linked   int64     `json:"linked"`             // versions and parts that were linked to other chunks
	Moved    int64     `json:"moved"`              // positions and shards that were found on other drives
	Lacking  int64     `json:"lacking"`            // versions and uploads that still lack data
	Problems []Problem `json:"problems,omitempty"` // the first ProblemsMax of them
}
