//go:build !purego

#include "textflag.h"

// Each register contains four blocks, one in each lane. Z0 to Z7 contain a group.

// With VPSHUFB, this reverses the bytes of a block.
DATA reverse<>+0(SB)/8, $0x08090a0b0c0d0e0f
DATA reverse<>+8(SB)/8, $0x0001020304050607
GLOBL reverse<>(SB), (NOPTR+RODATA), $16

// The numbers of the lanes, followed by the number of lanes. Each has 16 bytes.
DATA lanes<>+16(SB)/8, $1
DATA lanes<>+32(SB)/8, $2
DATA lanes<>+48(SB)/8, $3
DATA lanes<>+64(SB)/8, $4
GLOBL lanes<>(SB), (NOPTR+RODATA), $80

// The terms x^127, x^126 and x^121 of POLYVAL's polynomial, divided by x^64. The others are x^128 and 1.
DATA polynomial<>+0(SB)/8, $0xc200000000000000
GLOBL polynomial<>(SB), (NOPTR+RODATA), $16

#define EACH(step) \
	step(Z0, 0); step(Z1, 64); step(Z2, 128); step(Z3, 192); \
	step(Z4, 256); step(Z5, 320); step(Z6, 384); step(Z7, 448)

// func substitute(word uint32) uint32
TEXT ·substitute(SB), NOSPLIT, $0-12
	// If all columns are equal and the round key is zero, the last round only substitutes.
	MOVL         word+0(FP), AX
	VPBROADCASTD AX, X0
	VPXOR        X1, X1, X1
	VAESENCLAST  X1, X0, X0
	VMOVD        X0, AX
	MOVL         AX, ret+8(FP)
	RET

// Z8 is a round key, Z9 the next four counter blocks with reversed bytes, Z10 their increment and Z11 reverse.
#define COUNT(z, at) VPSHUFB Z11, Z9, z; VPADDD Z10, Z9, Z9; VPXORQ Z8, z, z
#define ROUND(z, at) VAESENC Z8, z, z
#define STORE(z, at) VAESENCLAST Z8, z, z; VPXORQ at(SI), z, z; VMOVDQU64 z, at(DI)

// func cryptGroups(keys *[60]uint32, rounds int, first *block, dst, src *byte, groups int)
TEXT ·cryptGroups(SB), NOSPLIT, $0-48
	MOVQ keys+0(FP), R8
	MOVQ rounds+8(FP), R9
	MOVQ first+16(FP), AX
	MOVQ dst+24(FP), DI
	MOVQ src+32(FP), SI
	MOVQ groups+40(FP), CX
	SHLQ $4, R9
	ADDQ R8, R9 // the last round key

	VBROADCASTI32X4 reverse<>(SB), Z11
	VBROADCASTI32X4 lanes<>+64(SB), Z10
	VBROADCASTI32X4 (AX), Z9
	VPSHUFB         Z11, Z9, Z9
	VPADDD          lanes<>(SB), Z9, Z9

group:
	VBROADCASTI32X4 (R8), Z8
	EACH(COUNT)
	LEAQ            16(R8), AX

round:
	VBROADCASTI32X4 (AX), Z8
	EACH(ROUND)
	ADDQ            $16, AX
	CMPQ            AX, R9
	JB              round

	VBROADCASTI32X4 (R9), Z8
	EACH(STORE)
	ADDQ            $512, SI
	ADDQ            $512, DI
	DECQ            CX
	JNZ             group

	VZEROUPPER
	RET

// Z8, Z9 and Z10 are the low, middle and high parts of the products, which overlap by 64 bits. Z11 is reverse, Z12 the
// polynomial and X13 the sum. Z16 to Z19 are scratch.
#define LOAD(z, at) VMOVDQU64 at(SI), z; VPSHUFB Z11, z, z

#define MULTIPLY(z, at) \
	VMOVDQU64  at(R8), Z16;         \
	VPCLMULQDQ $0x00, Z16, z, Z17;  \
	VPCLMULQDQ $0x01, Z16, z, Z18;  \
	VPCLMULQDQ $0x10, Z16, z, Z19;  \
	VPCLMULQDQ $0x11, Z16, z, z;    \
	VPXORQ     Z17, Z8, Z8;         \
	VPTERNLOGQ $0x96, Z18, Z19, Z9; \
	VPXORQ     z, Z10, Z10

// FOLD adds the multiple of the polynomial that clears the low 64 bits of a part, and adds the rest to the next part.
#define FOLD(part, next) \
	VPCLMULQDQ $0x00, Z12, part, Z16; \
	VPSHUFD    $0x4e, part, part;     \
	VPTERNLOGQ $0x96, Z16, part, next

// func hashGroups(powers *[32]block, sum *block, data *byte, groups int)
TEXT ·hashGroups(SB), NOSPLIT, $0-32
	MOVQ powers+0(FP), R8
	MOVQ sum+8(FP), DI
	MOVQ data+16(FP), SI
	MOVQ groups+24(FP), CX

	VBROADCASTI32X4 reverse<>(SB), Z11
	VBROADCASTI32X4 polynomial<>(SB), Z12
	VMOVDQU         (DI), X13
	VPSHUFB         X11, X13, X13

group:
	EACH(LOAD)
	VPXORQ Z13, Z0, Z0 // writing X13 has cleared the other lanes
	VPXORQ Z8, Z8, Z8
	VPXORQ Z9, Z9, Z9
	VPXORQ Z10, Z10, Z10

	// Z0 comes last, because only it must wait for the previous group.
	MULTIPLY(Z7, 448)
	MULTIPLY(Z6, 384)
	MULTIPLY(Z5, 320)
	MULTIPLY(Z4, 256)
	MULTIPLY(Z3, 192)
	MULTIPLY(Z2, 128)
	MULTIPLY(Z1, 64)
	MULTIPLY(Z0, 0)
	FOLD(Z8, Z9)
	FOLD(Z9, Z10)

	// Add up the lanes.
	VEXTRACTI64X4 $1, Z10, Y8
	VPXOR         Y8, Y10, Y10
	VEXTRACTI128  $1, Y10, X8
	VPXOR         X8, X10, X13

	ADDQ $512, SI
	DECQ CX
	JNZ  group

	VPSHUFB X11, X13, X13
	VMOVDQU X13, (DI)
	VZEROUPPER
	RET
