package conns

// FileLimits is how the files and connections that the process may have open at the same time are divided.
type FileLimits struct {
	Limit   int  // of the process; 0: unknown
	Clients int  // connections of S3 clients
	Admin   int  // connections to the admin endpoint
	Drive   int  // files of extents that each drive keeps open
	Tables  int  // files of metadata that all drives together keep open
	Short   bool // there are too few for everything
}

const (
	tablesMin     = 1024
	tablesMax     = 1 << 16         // with 16 MiB each, a TiB of metadata
	metadataFiles = tablesMin + 256 // for the metadata of all drives, connections between nodes and to event targets, and everything else
	indexFiles    = 256             // for the index of a drive
	extentFiles   = 1024            // maximum of a drive
	extentWanted  = 128             // with fewer, a drive keeps reopening files
	extentMin     = 32
	clientsMin    = 64
	adminClients  = 256
)

// DivideFileLimit divides limit for the given numbers of drives and client connections. If it is too low, clients get a
// quarter, and drives get the rest. Metadata gets half of what nobody else needs.
func DivideFileLimit(limit, drives, clients int) FileLimits {
	f := FileLimits{Limit: limit, Clients: clients, Admin: adminClients, Drive: extentFiles, Tables: tablesMin}
	if limit <= 0 {
		return f
	}
	if f.Short = limit < RecommendedFileLimit(drives, clients); f.Short {
		f.Admin = min(adminClients, limit/32)
		f.Clients = min(clients, max(clientsMin, limit/4))
	}
	rest := limit - metadataFiles - f.Admin - f.Clients
	f.Drive = min(extentFiles, max(extentMin, rest/max(drives, 1)-indexFiles))
	surplus := max(0, rest-drives*(indexFiles+f.Drive))
	f.Tables = min(tablesMax, tablesMin+surplus/2)
	return f
}

// RecommendedFileLimit returns the lowest limit that is enough for everything.
func RecommendedFileLimit(drives, clients int) int {
	return metadataFiles + drives*(indexFiles+extentWanted) + adminClients + clients
}
