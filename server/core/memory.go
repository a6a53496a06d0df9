package core

import (
	"cmp"
	"fmt"
	"io/fs"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sort"

	"cairn/s3api"
	"cairn/s3api/auth/iam"
	"cairn/s3api/minio/miniocrypt"
	"cairn/s3api/wire/routing"
	"cairn/server/config"
	"cairn/server/recovery/offsite/repository"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
	"cairn/storage/chunkio/compress"
)

// Memory is how the usable memory of a process is divided. Sizes are in bytes.
type Memory struct {
	Usable int64 // of the machine, the container or --memory-limit; 0: unknown
	Total  int64 // what all parts may take together; it exceeds Usable only because of flags
	Heap   int64 // soft limit for the Go runtime; 0: none

	Cache       int64 // blocks of metadata and indexes, without the write buffers
	WriteBuffer int64 // of a drive's state; its other buffers are in proportion, see driveBytes
	Settings    int64 // decoded settings of buckets, policies and identities

	Hash     int64 // kept free for one Argon2id at a time; see makeRoom for the case that it needs more
	Sorter   int64 // for each of the sorters of verifications
	Encoders int64 // number of zstd encoders beyond the first, which counts for Transfers

	Transfers int64 // object data in transfer: --buffer-bytes
	HardDisks int64 // more of it for writes to hard disks
	Peers     int64 // shards that other nodes write and read here
	Arena     int64 // how much of these three lies in huge pages, outside the heap

	ChunkCache int64 // chunks that clients read repeatedly, also outside the heap; 0: there is no such cache

	Round        int64 // for the rounds of backups and tiers, with one pack; below roundBytes, there is no room for them
	Packs        int64 // number of packs that they upload at the same time
	OffsiteReads int64 // number of reads from their buckets in progress

	Requests   int   // S3 requests at work: --max-requests
	InProgress int   // those, and the ones that wait for their clients
	Pages      int64 // rows that requests decode, and the responses that they build from them
	Documents  int64 // received at the S3 address, and again for responses that are being sent
	Decoded    int64 // decoded documents
	Admin      int64 // documents of the admin API, and again of the console
	Archives   int64 // directories of the console's ZIP archives; 0: the console's default
	AccessLogs int64 // lines that are not written yet

	Connections   int   // of S3 clients and visitors of websites together
	Unsent        int   // what the kernel queues for one connection; 0: its own limits for sockets suffice
	ReceiveGrowth int64 // how far it may grow the receive buffers of all connections, if Unsent is not 0
	HTTP2         int64 // request bodies that have arrived with HTTP/2 and are not read yet
}

const (
	kib = 1 << 10
	mib = 1 << 20

	codeBytes     = 20 * mib // the pages of the binary that are in use; without them, the process stalls
	idleHeapBytes = 16 * mib
	clusterBytes  = 8 * mib // connections to other nodes
	directBytes   = 2 * mib // the buffer for a drive's direct writes

	// A drive has write buffers for its state, its log (half the size) and its index (a quarter). Pebble holds up to three
	// of each. The log also keeps recent entries, up to four times the size.
	writeBufferMin, writeBufferMax = 512 * kib, 8 * mib
	driveBytes                     = 9 // for each byte of Memory.WriteBuffer

	// A transfer with a slow client costs this much beyond Memory.Transfers: its stack, a buffer for encryption,
	// socketBytes in the kernel, and a small stripe.
	requestBytes = 192*kib + chunkio.SmallStripeBytes
	socketBytes  = 96 * kib
	unsentMin    = 16 * kib
	receiveBytes = 128 * kib // the kernel's part of repository.ReadCostBytes

	connectionBytes, tlsConnectionBytes = 24 * kib, 56 * kib
	connectionsPerRequest               = 10 // most connections are idle or wait

	// A round has a pack, two pieces of rows with their encoders, and the reads that every node has room for.
	roundBytes      = repository.PackBytes + 12*mib + offsiteReadsMin*repository.ReadCostBytes
	offsiteReadsMin = 8
	packsMax        = 6

	// indivisibleWeight is for each MiB of a part that cannot do with less than its full size, so that it has that early.
	indivisibleWeight = 8

	// The cache has 1/32 of the memory within these limits. The largest holds the filters and indexes of about 200 million
	// rows.
	cacheAutoMin, cacheAutoMax = 32 * mib, 1 << 30

	// An upload that shares the lanes of a hash holds about 6 MiB, and uploads get a third of the buffers for their stripes.
	// The base fills 16 lanes.
	transfersBase, transfersPerCore = 256 * mib, 64 * mib

	// The grown buffers and the cache of chunks each have at most this part of the memory.
	growthDivisor = 16
	// A smaller cache of chunks would take the memory of a small machine from the page cache, and hold little.
	chunkCacheMin = 256 * mib
)

// part is one use of memory. It has between least and most units, each of which costs unitBytes. The parts that do not
// have their most share what is left in proportion to their weights.
type part struct {
	units               *int64 // receives the result
	least, most, weight int64
	unitBytes           int64
	flag                bool // the operator has chosen most
}

// at returns the units of a part if each point of weight gets this many bytes.
func (p *part) at(level int64) int64 {
	if p.flag {
		return p.most
	}
	return min(p.most, p.least+p.weight*level/p.unitBytes)
}

// transferBytes returns the full size of Memory.Transfers. Unless the operator has chosen it, it grows with the machine.
func transferBytes(cfg *config.Config, usable int64) int64 {
	if cfg.BufferBytes != config.Default().BufferBytes {
		return int64(cfg.BufferBytes)
	}
	forCores := transfersBase + int64(runtime.GOMAXPROCS(0))*transfersPerCore
	return max(int64(cfg.BufferBytes), min(forCores, usable/growthDivisor))
}

// chunkCacheBytes returns the full size of Memory.ChunkCache. It follows the buffers, so that --buffer-bytes bounds all
// memory for object data.
func chunkCacheBytes(transfers, usable int64) int64 {
	bytes := min(4*transfers, usable/growthDivisor)
	if bytes < chunkCacheMin {
		return 0
	}
	return bytes
}

// DivideMemory divides the memory that a process with this many drives may use. With plenty, every part has its full
// size. Flags that differ from their defaults are taken as they are. If the memory is below the smallest workable sum,
// DivideMemory returns the smallest sizes and an error that names the sum. root is the machine's root directory.
func DivideMemory(cfg *config.Config, drives int, root fs.FS) (Memory, error) {
	usable, limited := usableMemory(cfg, root)
	return divideMemory(cfg, drives, usable, limited)
}

func divideMemory(cfg *config.Config, drives int, usable int64, limited bool) (Memory, error) {
	m, defaults := Memory{Usable: usable}, config.Default()
	buffers, requests := int64(cfg.BufferBytes), int64(cfg.MaxRequests)
	transfers := transferBytes(cfg, usable)
	documents := max(16*mib, buffers/3*2)
	cache := cmp.Or(int64(cfg.CacheBytes), min(max(usable/32, cacheAutoMin), cacheAutoMax))
	inProgressMax, connectionsMax := requests*(1+s3api.WaitingPerWorking), requests*connectionsPerRequest
	if cfg.WebsiteListen != "" {
		connectionsMax *= 2
	}
	fixed, perConnection := int64(codeBytes+idleHeapBytes+drives*directBytes), int64(connectionBytes)
	if cfg.TLSCert != "" {
		perConnection = tlsConnectionBytes
	}
	chosenRequests := cfg.MaxRequests != defaults.MaxRequests
	hash := int64(iam.PasswordHashBytes)
	if cfg.Compat == config.CompatMinIO {
		hash = miniocrypt.Argon2Bytes
	}
	var inProgress, connections, sockets int64
	parts := []part{
		{units: &m.WriteBuffer, least: writeBufferMin, most: writeBufferMax, weight: 12, unitBytes: int64(max(drives, 1)) * driveBytes},
		{units: &m.Cache, least: 4 * mib, most: cache, weight: 5, unitBytes: 1, flag: cfg.CacheBytes != 0},
		{units: &m.Settings, least: 3 * mib, most: 256 * mib, weight: 4, unitBytes: 1},
		{units: &m.Hash, most: hash, weight: indivisibleWeight * hash / mib, unitBytes: 1},
		{units: &m.Round, most: roundBytes, weight: indivisibleWeight * roundBytes / mib, unitBytes: 1},
		{units: &m.Packs, most: packsMax - 1, weight: 6, unitBytes: repository.PackBytes},
		{units: &m.OffsiteReads, most: inProgressMax, weight: 8, unitBytes: repository.ReadCostBytes},
		{units: &m.Sorter, least: 512 * kib, most: 32 * mib, weight: 4, unitBytes: 4},
		{units: &m.Encoders, most: compress.ParallelMax - 1, weight: 3, unitBytes: compress.EncoderBytes},
		// Background work, encryption, compression and free buffers add as much again.
		{units: &m.Transfers, least: 8 * mib, most: transfers, weight: 16, unitBytes: 2, flag: cfg.BufferBytes != defaults.BufferBytes},
		{units: &m.ChunkCache, most: chunkCacheBytes(transfers, usable), weight: 5, unitBytes: 1},
		{units: &m.HardDisks, most: lowerLimit(4*buffers, usable/8), weight: 5, unitBytes: 1},
		{units: &inProgress, least: 36, most: inProgressMax, weight: 24, unitBytes: requestBytes},
		{units: &m.Pages, least: 4 * mib, most: requests * s3api.PageBytes, weight: 5, unitBytes: 1},
		{units: &m.Documents, least: 3 * mib, most: documents, weight: 5, unitBytes: 2},
		{units: &m.Decoded, least: 4 * mib, most: max(documents, s3api.DefaultXMLBytesMax), weight: 3, unitBytes: 1},
		{units: &m.Admin, least: 2 * mib, most: routing.MuxBytesMax, weight: 4, unitBytes: 3},
		{units: &m.Archives, least: mib, most: usable / 4, weight: 1, unitBytes: 1},
		{units: &m.AccessLogs, least: mib, most: 64 * mib, weight: 1, unitBytes: 1},
		{units: &connections, least: 5 * mib / perConnection, most: connectionsMax, weight: 14, unitBytes: perConnection},
		{units: &sockets, most: inProgressMax * 4 * mib, weight: 4, unitBytes: 1},
	}
	if cfg.TLSCert != "" {
		parts = append(parts, part{units: &m.HTTP2, least: mib, most: cmp.Or(usable/4, buffers), weight: 4, unitBytes: 1})
	}
	if cfg.InCluster() {
		fixed += clusterBytes
		parts = append(parts, part{units: &m.Peers, least: 16 * mib, most: max(256*mib, transfers), weight: 10, unitBytes: 1})
	}
	m.Total = fixed + fill(parts, usable, fixed)
	m.Packs, m.OffsiteReads = m.Packs+1, m.OffsiteReads+offsiteReadsMin // even without room: a backup that exists must continue

	m.Requests = int(min(requests, inProgress))
	if chosenRequests && inProgress < requests {
		m.Total += (requests - inProgress) * requestBytes
		m.Requests, inProgress, connections = cfg.MaxRequests, requests, max(connections, 2*requests)
	}
	m.InProgress, m.Connections = int(inProgress), int(connections)
	m.Arena = m.Transfers + m.HardDisks + m.Peers
	outside := codeBytes + int64(drives)*directBytes + m.Arena + m.ChunkCache
	// The kernel limits all sockets together by the memory of the machine, of which a container may have a small part.
	if limited || inProgress < inProgressMax {
		m.Unsent, m.ReceiveGrowth = int(unsentMin+sockets/2/max(inProgress, 1)), sockets/2
		outside += inProgress*socketBytes + sockets + m.OffsiteReads*receiveBytes
	}
	m.Heap = max(usable-usable/reserveDivisor-outside, usable/2)
	return m, checkMemory(parts, fixed, usable, drives)
}

// An eighth of the memory is in no part, and not for the heap either. It takes the page cache, and bursts of data for
// requests that are being rejected. Without it, the kernel would evict the program, and a node would lose its session.
// Garbage needs no part, because the others are estimates for the worst case, which they do not reach together.
const reserveDivisor = 8

// fill gives the parts as much as fits beside fixed bytes, and returns their sum.
func fill(parts []part, usable, fixed int64) int64 {
	sum := func(level int64) (bytes int64) {
		for i := range parts {
			bytes += parts[i].at(level) * parts[i].unitBytes
		}
		return bytes
	}
	const step, steps = 16 * kib, 1 << 24 // the highest level fills every part
	fitting := sort.Search(steps, func(i int) bool {
		return usable > 0 && fixed+sum(int64(i+1)*step) > usable-usable/reserveDivisor
	})
	level := int64(fitting) * step
	for i := range parts {
		*parts[i].units = parts[i].at(level)
	}
	return sum(level)
}

// checkMemory returns an error if the smallest sizes of the parts do not fit. A flag counts only with its own value,
// because the rest of its cost arises only under a load that the operator may not have.
func checkMemory(parts []part, fixed, usable int64, drives int) error {
	least, advice := fixed, "give it more memory"
	for _, p := range parts {
		bytes := min(p.least, p.most) * p.unitBytes
		if p.flag && p.most > bytes {
			bytes, advice = p.most, "give it more memory, or lower --buffer-bytes and --cache-bytes"
		}
		least += bytes
	}
	least = (least*reserveDivisor/(reserveDivisor-1) + mib) / mib * mib
	if usable == 0 || usable >= least {
		return nil
	}
	const text = "the process may use only %d MiB of memory, but needs at least %d MiB for these settings and drives (%d): %s"
	return fmt.Errorf(text, usable/mib, least/mib, drives, advice)
}

// CheckOffsiteMemory returns InvalidState if this node has no room for the rounds of a backup or tier, and names the sum that has.
func (c *Core) CheckOffsiteMemory() error {
	drives, err := c.cfg.DriveList()
	if err != nil {
		return err
	}
	return checkOffsiteMemory(&c.cfg, len(drives), &c.Memory)
}

func checkOffsiteMemory(cfg *config.Config, drives int, now *Memory) error {
	if now.Round == roundBytes {
		return nil
	}
	const mibMax = 1 << 24
	least := 1 + sort.Search(mibMax, func(i int) bool {
		m, err := divideMemory(cfg, drives, int64(i+1)*mib, true)
		return err == nil && m.Round == roundBytes
	})
	return errs.Newf(errs.InvalidState, "", "", "the server may use only %d MiB of memory, but needs at least %d MiB for a backup or tier "+
		"with these settings and drives (%d): give it more memory", now.Usable/mib, least, drives)
}

// makeRoom reports whether the heap has room for a hash of this size, if necessary after a garbage collection. With
// little memory, a hash exceeds its part. It then gets what the other parts do not use at the moment, and the pages of
// the binary, which the kernel reads again afterwards.
func (m *Memory) makeRoom(bytes int64) bool {
	if m.Usable == 0 || runtimeBytes()+bytes <= m.Heap {
		return true
	}
	debug.FreeOSMemory()
	return runtimeBytes()+bytes <= m.Heap+codeBytes
}

// runtimeBytes returns the memory that counts for the soft limit of the Go runtime.
func runtimeBytes() int64 {
	samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	return int64(samples[0].Value.Uint64() - samples[1].Value.Uint64())
}

// blockCacheBytes returns the size of the cache that Pebble's stores share. Each store takes two write buffers out of
// it: the one in use, and the one that it flushed last.
func (m *Memory) blockCacheBytes(drives int) int64 {
	return m.Cache + int64(drives)*2*(m.WriteBuffer+m.logBufferBytes()+m.indexBufferBytes())
}

func (m *Memory) logBufferBytes() int64   { return m.WriteBuffer / 2 }
func (m *Memory) indexBufferBytes() int64 { return max(m.WriteBuffer/4, 256*kib) }
func (m *Memory) recentLogBytes() int64   { return 4 * m.WriteBuffer }
