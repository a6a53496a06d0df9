package status

// Bytes that 'cairn doctor' writes to each drive and sends over each link.
const (
	DoctorBytesMin     = 4 << 20
	DoctorBytesDefault = 64 << 20
	DoctorBytesMax     = 4 << 30
)

// DoctorQuery selects what 'cairn doctor' examines.
type DoctorQuery struct {
	Node  string // "": all
	Bytes int64
	Quick bool // do not measure drives and throughput
}

// Diagnosis is the result of 'cairn doctor'. All of it goes into support bundles, so it must contain no secrets, and no
// names of buckets, objects or users.
type Diagnosis struct {
	Nodes    []NodeDiagnosis `json:"nodes"`    // by name
	Findings []DoctorFinding `json:"findings"` // warnings first
}

// DoctorFinding is something unusual.
type DoctorFinding struct {
	Check    string `json:"check"`
	Severity string `json:"severity"` // Warning or Notice
	Subject  string `json:"subject"`  // NODE or NODE:PATH
	Text     string `json:"text"`
}

// NodeDiagnosis describes one node. Figures that are unknown or were not measured are absent.
type NodeDiagnosis struct {
	Name        string            `json:"name"`
	Error       string            `json:"error,omitempty"` // why it was not examined
	Version     string            `json:"version,omitempty"`
	System      string            `json:"system,omitempty"`
	Machine     string            `json:"machine,omitempty"` // equal for nodes that share a kernel
	CPUs        int               `json:"cpus,omitempty"`
	MemoryBytes int64             `json:"memory_bytes,omitempty"` // that the process may use
	BufferBytes int64             `json:"buffer_bytes,omitempty"` // that the process may take under the heaviest load
	FileLimit   int               `json:"file_limit,omitempty"`
	FilesWanted int               `json:"files_wanted,omitempty"`
	Clock       string            `json:"clock,omitempty"` // what the node itself finds wrong with its clock
	Settings    map[string]string `json:"settings,omitempty"`
	DataDir     Mount             `json:"data_dir,omitzero"`
	Drives      []DriveDiagnosis  `json:"drives,omitempty"`
	Links       []LinkDiagnosis   `json:"links,omitempty"`
}

// Mount describes the file system of a directory.
type Mount struct {
	Path    string   `json:"path"`
	Type    string   `json:"type,omitempty"`
	Device  string   `json:"device,omitempty"`  // major:minor
	Options []string `json:"options,omitempty"` // only those that matter for cairn
}

// DriveDiagnosis describes one drive.
type DriveDiagnosis struct {
	Mount
	Label       string  `json:"label,omitempty"`
	Error       string  `json:"error,omitempty"` // why it was not measured
	WriteRate   int64   `json:"write_bytes_per_second,omitempty"`
	ReadRate    int64   `json:"read_bytes_per_second,omitempty"`
	SyncSeconds float64 `json:"sync_seconds,omitempty"` // of a small write with its sync
}

// LinkDiagnosis describes the connection to another node.
type LinkDiagnosis struct {
	To               string  `json:"to"`
	Error            string  `json:"error,omitempty"`
	Fault            string  `json:"fault,omitempty"` // symptom and likely cause, if the network fails
	RoundTripSeconds float64 `json:"round_trip_seconds,omitempty"`
	Rate             int64   `json:"bytes_per_second,omitempty"`
	ClockSeconds     float64 `json:"clock_seconds,omitempty"` // how far the other node's clock is ahead
}
