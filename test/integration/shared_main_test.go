//go:build integration

package integration

import (
	"os"
	"testing"

	"cairn/cmd/cairn-minio/minio"
	"cairn/test/testkit/shellenv"
)

func TestMain(m *testing.M) {
	if os.Getenv(minioVariable) != "" {
		os.Exit(minio.Run(os.Args[1:], os.Stdout, os.Stderr))
	}
	shellenv.Clear()
	os.Exit(m.Run())
}
