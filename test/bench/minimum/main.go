//go:build linux

// Command minimum measures the CPU time of each step that a large object needs, without a server. It prints them and
// their sums: the theoretical minimums in docs/reference/benchmarks.md. Run it on an idle machine.
//
//	go run ./test/bench/minimum [-dir /dev/shm]
package main

import (
	"flag"
	"fmt"
	"os"
)

// costs are CPU times in microseconds for each MiB.
type costs struct {
	send, receive   float64 // one end of a TCP connection
	sha256          float64
	md5Few, md5Many float64 // with 4 and with 16 concurrent uploads
	seal            float64 // with the standard library, as for stored data
	sealWide, open  float64 // with package widegcm
	coding          float64
	crc             float64
	write, read     float64
}

func main() {
	dir := flag.String("dir", "/dev/shm", "directory for the file that is written and read")
	flag.Parse()
	c, err := measure(*dir)
	if err != nil {
		fmt.Fprintln(os.Stderr, "minimum:", err)
		os.Exit(1)
	}
	c.print()
}

// put returns the cost of a MiB of an encrypted object that is coded as 3+3, of which a share of the shards is sent to
// other nodes.
func (c costs) put(md5, remote float64) float64 {
	return c.receive + c.sha256 + md5 + c.seal + c.coding + 2*(c.crc+c.write+remote*c.transfer())
}

// get is like put for a read. The tags of an encrypted object replace the checksums.
func (c costs) get(remote float64) float64 {
	return c.read + remote*c.transfer() + c.open + c.send
}

func (c costs) transfer() float64 { return c.sealWide + c.send + c.receive + c.open }

func (c costs) print() {
	fmt.Printf(`| Step | µs for each MiB |
| --- | --- |
| Sending or receiving with TCP | %.0f or %.0f |
| SHA-256 of signed chunks | %.0f |
| MD5 for the ETag, with 4 or 16 concurrent uploads | %.0f or %.0f |
| Encrypting an object with the standard library's AES-256-GCM | %.0f |
| Encrypting or decrypting with cairn's own | %.0f or %.0f |
| Reed-Solomon | %.0f |
| CRC32C | %.0f |
| Writing or reading a file | %.0f or %.0f |

| Nodes | PUT 1 MiB | PUT 16 MiB | GET 1 MiB | GET 16 MiB |
| --- | --- | --- | --- | --- |
`, c.send, c.receive, c.sha256, c.md5Few, c.md5Many, c.seal, c.sealWide, c.open, c.coding, c.crc, c.write, c.read)
	for _, row := range []struct {
		nodes    string
		put, get float64
	}{
		{"1, with 16 clients", c.put(c.md5Many, 0), c.get(0)},
		{"1, with 4 clients", c.put(c.md5Few, 0), c.get(0)},
		{"3", c.put(c.md5Few, 4.0/6), c.get(1.0 / 3)},
		{"6", c.put(c.md5Few, 5.0/6), c.get(2.0 / 3)},
	} {
		fmt.Printf("| %s | %.1f ms | %.0f ms | %.2f ms | %.1f ms |\n", row.nodes, row.put/1000, 16*row.put/1000, row.get/1000, 16*row.get/1000)
	}
}
