// Package dropin starts service definitions of the kind that projects wrote for MinIO, with the image cairn-minio:
// make dropin. Each file in testdata is a compose file. Its section x-expect says what must be true afterwards, and
// x-files contains the files that it mounts. The containers cannot reach any other network.
package dropin
