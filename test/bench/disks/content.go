//go:build linux

package main

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
)

const (
	kib = 1 << 10
	mib = 1 << 20

	objectBytesMax = 256 * mib
	offsetMax      = 16 * mib
	partBytes      = 8 * mib // as in the AWS CLI
	partClients    = 10      // as in the AWS CLI
)

// dataset describes objects of one size, and how they are uploaded.
type dataset struct {
	prefix               string
	count, size, clients int
	multipart            bool
}

type object struct {
	key   string
	parts []payload
}

type payload struct {
	data []byte
	hash string // for x-amz-content-sha256
}

func signed(data []byte) payload {
	sum := sha256.Sum256(data)
	return payload{data, hex.EncodeToString(sum[:])}
}

// content gives each key its own window of one random buffer. It hashes payloads before they are used, so that the
// client takes little CPU time from the servers.
type content struct {
	random   []byte
	unsigned bool
	cache    map[dataset][]object
}

func newContent(unsigned bool) *content {
	c := &content{make([]byte, objectBytesMax+offsetMax), unsigned, map[dataset][]object{}}
	rand.NewChaCha8([32]byte{}).Read(c.random)
	return c
}

func (c *content) objects(d dataset) []object {
	step := d.size
	if d.multipart {
		step = partBytes
	}
	for i := len(c.cache[d]); i < d.count; i++ {
		o := object{key: fmt.Sprintf("%s/%d", d.prefix, i)}
		for data := range slices.Chunk(c.random[crc32.ChecksumIEEE([]byte(o.key))%offsetMax:][:d.size], step) {
			if c.unsigned {
				o.parts = append(o.parts, payload{data, "UNSIGNED-PAYLOAD"})
			} else {
				o.parts = append(o.parts, signed(data))
			}
		}
		c.cache[d] = append(c.cache[d], o)
	}
	return c.cache[d]
}
