package controller

import (
	"context"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/sysstate"
	"cairn/cluster/net/pki"
	"cairn/proto/metapb"
	"cairn/storage/topology"
)

// Authority returns the cluster's certificate authority from this node's copy of the system group. It returns NotFound
// if there is none, and Unavailable if this node has no copy, in which case another node can be asked.
func (ms *membership) Authority() (row *metapb.SysCA, err error) {
	err = ms.cfg.Groups.ReadLocal(topology.SystemGroup, func(r pebble.Reader) (err error) {
		row, err = sysstate.CARow(r)
		return err
	})
	return row, err
}

// RecordOf returns the part of row that a node needs to open the CA.
func RecordOf(row *metapb.SysCA) pki.Record {
	return pki.Record{
		Sealed: row.GetSealed(), Certificate: row.GetCertificate(), Before: row.GetBefore(), Handover: row.GetHandover(), NextKey: row.GetNextKey(), KeyBefore: row.GetKeyBefore(),
	}
}

// RotateAuthority replaces the certificate authority with the given sealed form by another one: see metapb.RotateCAOp.
// It returns Conflict if the current one is different, or if a replacement is already in progress.
func (ms *membership) RotateAuthority(ctx context.Context, next pki.Record, sealed []byte) error {
	row := &metapb.SysCA{
		Sealed: next.Sealed, Certificate: next.Certificate, Before: next.Before, Handover: next.Handover, NextKey: next.NextKey, KeyBefore: next.KeyBefore,
	}
	_, err := ms.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_RotateCa{RotateCa: &metapb.RotateCAOp{Next: row, IfSealed: sealed}}})
	return err
}

// StepAuthority performs the next step of the replacement.
func (ms *membership) StepAuthority(ctx context.Context, op *metapb.StepCAOp) error {
	_, err := ms.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_StepCa{StepCa: op}})
	return err
}

// ReplaceCA records the cluster's certificate authority if the recorded one is old (nil: none). It returns Conflict if
// another one is recorded.
func (ms *membership) ReplaceCA(ctx context.Context, sealed, old []byte) error {
	_, err := ms.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_PutCa{PutCa: &metapb.PutCAOp{Sealed: sealed, IfSealed: old}}})
	return err
}

// CA returns the sealed certificate authority of the cluster from this node's copy of the system group. It returns
// NotFound if there is none, and Unavailable if this node has no copy, in which case another node can be asked.
func (ms *membership) CA() (sealed []byte, err error) {
	err = ms.cfg.Groups.ReadLocal(topology.SystemGroup, func(r pebble.Reader) (err error) {
		sealed, err = sysstate.CA(r)
		return err
	})
	return sealed, err
}
