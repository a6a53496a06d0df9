//go:build linux

package main

import (
	"fmt"
	"slices"
	"time"
)

const (
	encryptionHeader = "x-amz-server-side-encryption"
	classHeader      = "x-amz-storage-class"

	// uploadPause is about as long as a sender waits after a lost packet.
	uploadPause = 300 * time.Millisecond

	largeBytes = 16 * mib
)

// row is one kind of request with a number of clients, each of which has one request in progress.
type row struct {
	name     string
	clients  int
	workload workload
	bytes    int      // that an operation transfers, if they are most of its cost
	headline []string // the layouts in which it is a headline row

	tls         bool
	needsZones  bool
	forEachNode bool     // a cluster has the row's clients for each of its nodes
	onlyCairn   bool     // it can only be compared with another cairn
	standard    workload // for a storage class: what it is compared with, on the same store
	encrypted   workload // the same requests with SSE-S3, for MinIO, which does not encrypt by default
}

func newRow(name string, clients int, w workload) row {
	if clients == 1 {
		return row{name: name + ", 1 client", clients: 1, workload: w}
	}
	return row{name: fmt.Sprintf("%s, %d clients", name, clients), clients: clients, workload: w}
}

// largeRow returns a row that transfers objects of 16 MiB. The argument of build is the template of their PUTs.
func largeRow(name string, clients int, build func(put request) workload) row {
	r := newRow(name, clients, build(request{}))
	r.bytes = largeBytes
	r.encrypted = build(request{header: header{encryptionHeader: "AES256"}})
	return r
}

// headlines returns the layouts of the headline rows: those that move bytes, and small ones that were behind or close.
func headlines() map[string][]string {
	upToThreeNodes := []string{oneDrive, sixDrives, threeNodes}
	return map[string][]string{
		"First GET 16 MiB, 1 client":                  {sixDrives, threeNodes},
		"Second GET 16 MiB, 1 client":                 {oneDrive},
		"Repeated GET 16 MiB, 16 clients":             {oneDrive, threeNodes},
		"PUT 5 MiB, 1 client":                         upToThreeNodes,
		"PUT 4 KiB, 256 clients":                      {sixNodes},
		"PUT 16 MiB, 16 clients":                      {oneDrive, sixDrives},
		"PUT 16 MiB with a CRC32 trailer, 16 clients": {oneDrive},
		"PUT 16 MiB, 16 clients for each node":        {threeNodes},
		"Create and delete a bucket, 1 client":        upToThreeNodes,
		"Restart, 1 client":                           upToThreeNodes,
	}
}

// allRows returns the rows in the order in which they run. Cold rows are first, while there are few files to drop from the cache.
// Rows that leave work behind or damage the store are last.
func allRows() []row {
	afterPause := newRow("GET 16 MiB after a paused PUT", 16, gets(16*mib, request{pause: uploadPause}, request{}))
	rows := slices.Concat(cacheRows(), []row{afterPause}, sizeRows(), tlsRows(), rangeRows(), requestRows(), listRows(), uploadRows(),
		classRows(), backgroundRows(), disruptiveRows())
	layoutsOf := headlines()
	for i := range rows {
		rows[i].headline = layoutsOf[rows[i].name]
	}
	return rows
}

func sizeName(n int) string {
	switch {
	case n >= mib:
		return fmt.Sprint(n/mib, " MiB")
	case n >= kib:
		return fmt.Sprint(n/kib, " KiB")
	}
	return fmt.Sprint(n, " B")
}

// cacheRows read objects for the first time, for the second time, and repeatedly.
func cacheRows() []row {
	second := newRow("Second GET 16 MiB", 1, coldGets(largeBytes, 24, 1, request{}))
	second.bytes = largeBytes
	return []row{
		largeRow("First GET 16 MiB", 1, func(put request) workload { return coldGets(largeBytes, 24, 0, put) }),
		largeRow("First GET 16 MiB", 16, func(put request) workload { return coldGets(largeBytes, 48, 0, put) }),
		newRow("First GET 1 MiB", 16, coldGets(mib, 256, 0, request{})),
		newRow("First GET 64 KiB", 16, coldGets(64*kib, 800, 0, request{})),
		second,
		largeRow("Repeated GET 16 MiB", 16, func(put request) workload { return gets(largeBytes, put, request{}) }),
	}
}

// sizeRows has the reads first, so that they do not depend on how much a server has written.
func sizeRows() []row {
	var reading, writing []row
	for _, size := range []int{512, 64 * kib, 200 * kib, mib, 5 * mib} {
		for _, clients := range []int{1, 16} {
			get := newRow("GET "+sizeName(size), clients, gets(size, request{}, request{}))
			put := newRow("PUT "+sizeName(size), clients, puts(size, request{}))
			get.bytes, put.bytes = size, size
			reading, writing = append(reading, get), append(writing, put)
		}
	}
	return append(reading, writing...)
}

func tlsRows() []row {
	key := make([]byte, 32)
	customer := request{header: header{
		encryptionHeader + "-customer-algorithm": "AES256",
		encryptionHeader + "-customer-key":       toBase64(key),
		encryptionHeader + "-customer-key-md5":   base64MD5(key),
	}}
	kms := request{header: header{encryptionHeader: "aws:kms"}}
	rows := append(sizeRows(),
		newRow("GET 16 MiB", 16, gets(largeBytes, request{}, request{})),
		newRow("SSE-C GET 64 KiB", 16, gets(64*kib, customer, customer)),
		newRow("SSE-KMS GET 64 KiB", 16, gets(64*kib, kms, request{})),
		newRow("SSE-C PUT 64 KiB", 16, puts(64*kib, customer)),
		newRow("SSE-KMS PUT 64 KiB", 16, puts(64*kib, kms)))
	for i := range rows {
		rows[i].name = "TLS " + rows[i].name
		rows[i].tls = true
	}
	return rows
}

func rangeRows() []row {
	var rows []row
	for _, o := range []largeObject{plainObject(), multipartObject()} {
		for _, size := range []int{4 * kib, 64 * kib, mib} {
			rows = append(rows, newRow("Range of "+sizeName(size)+" of "+o.name, 16, o.randomRanges(size)))
		}
		rows = append(rows, newRow("Last 64 KiB of "+o.name, 16, o.lastBytes(64*kib)))
	}
	return rows
}

func requestRows() []row {
	return []row{
		newRow("GET 4 KiB", 16, gets(smallBytes, request{}, request{})),
		newRow("HEAD", 16, onSmallObjects(head)),
		newRow("HEAD of a missing key", 16, onSmallObjects(headMissing)),
		newRow("GET of a missing key", 16, onSmallObjects(getMissing)),
		newRow("GET 4 KiB as a user", 16, userGets),
		newRow("GET 4 KiB in a session", 16, sessionGets),
		newRow("Presigned GET 4 KiB", 16, gets(smallBytes, request{}, request{presigned: true})),
		newRow("Anonymous GET 4 KiB", 16, anonymousGets),
		newRow("GetObjectTagging", 16, onSmallObjects(getTags)),
		newRow("PutObjectTagging", 16, onSmallObjects(putTags)),
		newRow("PUT 4 KiB", 16, puts(smallBytes, request{})),
		newRow("PUT 4 KiB", 256, puts(smallBytes, request{})),
		newRow("Conditional PUT 4 KiB", 16, puts(smallBytes, request{header: header{"if-none-match": "*"}})),
		newRow("Refused conditional PUT 4 KiB", 16, onSmallObjects(putRefused)),
		newRow("CopyObject 4 KiB", 16, copies(smallBytes)),
		newRow("Multipart upload 4 KiB", 16, smallMultipartUploads),
		newRow("Versioned PUT 4 KiB", 16, versionedPuts),
		newRow("Versioned DELETE", 16, versionedDeletes),
	}
}

func listRows() []row {
	return []row{
		newRow("ListObjectsV2 of 1,000 keys", 4, listings("", "<Contents>", treeKeys)),
		newRow("ListObjectsV2 of 50 folders", 4, listings("&delimiter=/", "<CommonPrefixes>", treeFolders)),
		newRow("ListObjectsV2 of a folder with 20 keys", 4, listings("&delimiter=/&prefix=FOLDER", "<Contents>", treeKeys/treeFolders)),
		newRow("ListObjectsV2 of one key", 16, listings("&max-keys=1&prefix=FOLDER", "<Contents>", 1)),
		newRow("ListObjectVersions of 1,000 versions", 4, versionListings),
	}
}

func uploadRows() []row {
	signedPuts := func(put request) workload { return puts(largeBytes, put) }
	trailerPuts := func(put request) workload {
		put.framing = "crc32" // the default of the AWS SDKs
		return puts(largeBytes, put)
	}
	onEachNode := largeRow("PUT 16 MiB", 16, func(put request) workload { return pinnedPuts(largeBytes, put) })
	onEachNode.name += " for each node"
	onEachNode.forEachNode = true
	return []row{
		newRow("PUT 1 MiB in signed chunks", 16, puts(mib, request{framing: signedChunks})),
		newRow("PUT 1 MiB with a CRC32 trailer", 16, puts(mib, request{framing: "crc32"})),
		newRow("PUT 1 MiB with a CRC64NVME trailer", 16, puts(mib, request{framing: "crc64nvme"})),
		newRow("CompleteMultipartUpload of 100 parts", 1, completions),
		newRow("UploadPart 8 MiB", 10, partUploads),
		newRow("UploadPartCopy 8 MiB", 4, partCopies),
		newRow("Paused PUT 16 MiB", 16, puts(16*mib, request{pause: uploadPause})),
		newRow("CopyObject 16 MiB", 4, copies(16*mib)),
		largeRow("PUT 16 MiB", 16, signedPuts),
		largeRow("PUT 16 MiB with a CRC32 trailer", 16, trailerPuts),
		onEachNode,
	}
}

func classRows() []row {
	infrequent, glacier := request{header: header{classHeader: "STANDARD_IA"}}, request{header: header{classHeader: "GLACIER"}}
	standardPuts, standardGets := puts(mib, request{}), gets(mib, request{}, request{})
	classRow := func(name string, w, standard workload) row {
		r := newRow(name, 16, w)
		r.standard = standard
		return r
	}
	return []row{
		classRow("STANDARD_IA GET 1 MiB", gets(mib, infrequent, request{}), standardGets),
		classRow("GET 1 MiB restored from GLACIER", restoredGets(glacier), standardGets),
		classRow("STANDARD_IA PUT 1 MiB", puts(mib, infrequent), standardPuts),
		classRow("GLACIER PUT 1 MiB", puts(mib, glacier), standardPuts),
	}
}

func backgroundRows() []row {
	rows := []row{newRow("PUT 4 KiB until a webhook has the event", 16, putsWithEvents)}
	for _, size := range []int{smallBytes, mib} {
		r := newRow("PUT "+sizeName(size)+" until it is replicated", 16, replicatedPuts(size))
		r.onlyCairn = true
		rows = append(rows, r)
	}
	return append(rows,
		newRow("Mixed 10 MiB with warp's shares", 16, mixed),
		newRow("DeleteObjects of 1,000 keys", 1, bulkDeletes),
		newRow("Create and delete a bucket", 1, bucketLives))
}

// disruptiveRows ends with the only row that works after the loss of a zone.
func disruptiveRows() []row {
	rows := []row{newRow("Restart", 1, restarts)}
	sizes := []int{64 * kib, mib, 16 * mib}
	for _, size := range sizes {
		r := newRow("GET "+sizeName(size)+" with a zone down", 16, degradedGets(size, sizes))
		r.needsZones = true
		rows = append(rows, r)
	}
	return append(rows, newRow("First start", 1, firstStarts))
}
