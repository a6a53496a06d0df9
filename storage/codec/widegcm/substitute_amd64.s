//go:build !purego

#include "textflag.h"

// func substitute(word uint32) uint32
TEXT ·substitute(SB), NOSPLIT, $0-12
	// If all columns are equal and the round key is zero, the last round only substitutes.
	MOVL         word+0(FP), AX
	VMOVD        AX, X0
	VPBROADCASTD X0, X0         // from AX, it would need AVX-512
	VPXOR        X1, X1, X1
	VAESENCLAST  X1, X0, X0
	VMOVD        X0, AX
	MOVL         AX, ret+8(FP)
	RET
