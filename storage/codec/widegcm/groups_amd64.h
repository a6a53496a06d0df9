//go:build !purego

#include "textflag.h"

// Each register contains four blocks, one in each lane.
//
//	Z0 to Z7    the group that is encrypted
//	Z8 to Z10   the low, middle and high parts of the hash products, which overlap by 64 bits
//	Z11, Z12    the constants reverse and polynomial
//	X13         the hash sum, with reversed bytes; writing it clears the other lanes of Z13
//	Z16 to Z20  scratch
//	Z21         a round key
//	Z22, Z23    the next four counter blocks with reversed bytes, and their increment
//
//	R8, R9      the first and the last round key
//	SI, DI      the source and destination of the encryption
//	R10, R11    the powers of the hash key, and the data to hash
//	CX          the number of remaining groups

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

// BEGIN_CRYPT expects the number of rounds in R9, and the address of the first counter block in AX.
#define BEGIN_CRYPT \
	SHLQ            $4, R9;              \
	ADDQ            R8, R9;              \
	VBROADCASTI32X4 reverse<>(SB), Z11;  \
	VBROADCASTI32X4 lanes<>+64(SB), Z23; \
	VBROADCASTI32X4 (AX), Z22;           \
	VPSHUFB         Z11, Z22, Z22;       \
	VPADDD          lanes<>(SB), Z22, Z22

#define COUNT(z, at) VPSHUFB Z11, Z22, z; VPADDD Z23, Z22, Z22; VPXORQ Z21, z, z
#define MIX(z, at) VAESENC Z21, z, z
#define STORE(z, at) VAESENCLAST Z21, z, z; VPXORQ at(SI), z, z; VMOVDQU64 z, at(DI)

// AX is the next round key.
#define FIRST_ROUND VBROADCASTI32X4 (R8), Z21; EACH(COUNT); LEAQ 16(R8), AX
#define ROUND VBROADCASTI32X4 (AX), Z21; EACH(MIX); ADDQ $16, AX
#define LAST_ROUND VBROADCASTI32X4 (R9), Z21; EACH(STORE); ADDQ $512, SI; ADDQ $512, DI

// BEGIN_HASH and END_HASH expect the address of the sum in BX.
#define BEGIN_HASH \
	VBROADCASTI32X4 reverse<>(SB), Z11;    \
	VBROADCASTI32X4 polynomial<>(SB), Z12; \
	VMOVDQU         (BX), X13;             \
	VPSHUFB         X11, X13, X13

#define END_HASH VPSHUFB X11, X13, X13; VMOVDQU X13, (BX)

#define CLEAR VPXORQ Z8, Z8, Z8; VPXORQ Z9, Z9, Z9; VPXORQ Z10, Z10, Z10
#define LOAD(at) VMOVDQU64 at(R11), Z20; VPSHUFB Z11, Z20, Z20

// MULTIPLY adds the products of Z20 and four powers.
#define MULTIPLY(at) \
	VMOVDQU64  at(R10), Z16;         \
	VPCLMULQDQ $0x00, Z16, Z20, Z17; \
	VPCLMULQDQ $0x01, Z16, Z20, Z18; \
	VPCLMULQDQ $0x10, Z16, Z20, Z19; \
	VPCLMULQDQ $0x11, Z16, Z20, Z20; \
	VPXORQ     Z17, Z8, Z8;          \
	VPTERNLOGQ $0x96, Z18, Z19, Z9;  \
	VPXORQ     Z20, Z10, Z10

#define HASH(at) LOAD(at); MULTIPLY(at)

// HASH_FIRST also adds the sum to the first block. It comes last, because it must wait for the previous group.
#define HASH_FIRST LOAD(0); VPXORQ Z13, Z20, Z20; MULTIPLY(0)

// FOLD adds the multiple of the polynomial that clears the low 64 bits of a part, and adds the rest to the next part.
#define FOLD(part, next) \
	VPCLMULQDQ $0x00, Z12, part, Z16; \
	VPSHUFD    $0x4e, part, part;     \
	VPTERNLOGQ $0x96, Z16, part, next

// REDUCE turns the products of all lanes into the new sum.
#define REDUCE \
	FOLD(Z8, Z9);                \
	FOLD(Z9, Z10);               \
	VEXTRACTI64X4 $1, Z10, Y8;   \
	VPXOR         Y8, Y10, Y10;  \
	VEXTRACTI128  $1, Y10, X8;   \
	VPXOR         X8, X10, X13;  \
	ADDQ          $512, R11

// func cryptGroups(keys *[60]uint32, rounds int, first *block, dst, src *byte, groups int)
TEXT ·cryptGroups(SB), NOSPLIT, $0-48
	MOVQ keys+0(FP), R8
	MOVQ rounds+8(FP), R9
	MOVQ first+16(FP), AX
	MOVQ dst+24(FP), DI
	MOVQ src+32(FP), SI
	MOVQ groups+40(FP), CX
	BEGIN_CRYPT

group:
	FIRST_ROUND

round:
	ROUND
	CMPQ AX, R9
	JB   round

	LAST_ROUND
	DECQ CX
	JNZ  group

	VZEROUPPER
	RET

// func hashGroups(powers *[32]block, sum *block, data *byte, groups int)
TEXT ·hashGroups(SB), NOSPLIT, $0-32
	MOVQ powers+0(FP), R10
	MOVQ sum+8(FP), BX
	MOVQ data+16(FP), R11
	MOVQ groups+24(FP), CX
	BEGIN_HASH

group:
	CLEAR
	HASH(448)
	HASH(384)
	HASH(320)
	HASH(256)
	HASH(192)
	HASH(128)
	HASH(64)
	HASH_FIRST
	REDUCE
	DECQ CX
	JNZ  group

	END_HASH
	VZEROUPPER
	RET

// func cryptAndHashGroups(keys *[60]uint32, rounds int, first *block, dst, src *byte, powers *[32]block, sum *block, data *byte, groups int)
TEXT ·cryptAndHashGroups(SB), NOSPLIT, $0-72
	MOVQ keys+0(FP), R8
	MOVQ rounds+8(FP), R9
	MOVQ first+16(FP), AX
	MOVQ dst+24(FP), DI
	MOVQ src+32(FP), SI
	MOVQ powers+40(FP), R10
	MOVQ sum+48(FP), BX
	MOVQ data+56(FP), R11
	MOVQ groups+64(FP), CX
	BEGIN_CRYPT
	BEGIN_HASH

group:
	FIRST_ROUND; CLEAR
	ROUND; HASH(448)
	ROUND; HASH(384)
	ROUND; HASH(320)
	ROUND; HASH(256)
	ROUND; HASH(192)
	ROUND; HASH(128)
	ROUND; HASH(64)
	ROUND; HASH_FIRST
	REDUCE

round:
	ROUND
	CMPQ AX, R9
	JB   round

	LAST_ROUND
	DECQ CX
	JNZ  group

	END_HASH
	VZEROUPPER
	RET
