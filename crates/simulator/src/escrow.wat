(; An escrow for tests, which holds the tokens of token.wat. *Terms* are an amount of one byte and a token's name.
   The note of a payment is `o` to offer or `t` to take, a deal's id of one byte, and the terms that the payer
   wants. A call has only an id, and refunds the caller's offer.

   A deal is 1 (open) or 2 (closed), the seller, the terms that it gives, and those that it wants. ;)
(module
  (import "quorate" "input" (func $input (param i32 i32) (result i32)))
  (import "quorate" "message" (func $message (param i32 i32) (result i32)))
  (import "quorate" "get" (func $get (param i32 i32 i32 i32) (result i32)))
  (import "quorate" "put" (func $put (param i32 i32 i32 i32)))
  (import "quorate" "send" (func $send (param i32 i32 i32 i32)))
  (import "quorate" "finish" (func $finish (param i32 i32 i32)))
  (memory (export "memory") 1)
  ;; The input is at 0, the deal at 1000, and the terms that were paid at 2000.
  (data (i32.const 900) "usedshutelse")
  (data (i32.const 3000) "t")

  (func $need (param $holds i32) (param $why i32)
    (if (i32.eqz (local.get $holds)) (then (call $finish (i32.const 0) (local.get $why) (i32.const 4)))))

  ;; The length of a name that zeros pad.
  (func $length (param $name i32) (result i32) (local $count i32)
    (loop (if (i32.load8_u (i32.add (local.get $name) (local.get $count)))
      (then (local.set $count (i32.add (local.get $count) (i32.const 1))) (br 1))))
    (local.get $count))

  (func $same (param $one i32) (param $other i32) (param $count i32)
    (loop
      (local.set $count (i32.sub (local.get $count) (i32.const 1)))
      (call $need (i32.eq (i32.load8_u (i32.add (local.get $one) (local.get $count)))
        (i32.load8_u (i32.add (local.get $other) (local.get $count)))) (i32.const 908))
      (br_if 0 (local.get $count))))

  (func $load (param $id i32) (result i32)
    (drop (call $get (local.get $id) (i32.const 1) (i32.const 1000) (i32.const 99)))
    (i32.load8_u (i32.const 1000)))

  (func $store (param $id i32) (param $state i32)
    (i32.store8 (i32.const 1000) (local.get $state))
    (call $put (local.get $id) (i32.const 1) (i32.const 1000) (i32.const 99)))

  (func $close (param $id i32)
    (call $need (i32.eq (call $load (local.get $id)) (i32.const 1)) (i32.const 904))
    (call $store (local.get $id) (i32.const 2)))

  (func $pay (param $terms i32) (param $to i32) (local $token i32)
    (i32.store8 (i32.const 3001) (i32.load8_u (local.get $terms)))
    (memory.copy (i32.const 3002) (local.get $to) (i32.const 32))
    (call $send (local.tee $token (i32.add (local.get $terms) (i32.const 1))) (call $length (local.get $token))
      (i32.const 3000) (i32.const 34)))

  (func (export "call")
    (drop (call $input (i32.const 0) (i32.const 149)))
    (call $close (i32.const 148))
    (call $same (i32.const 32) (i32.const 1001) (i32.const 32))
    (call $pay (i32.const 1033) (i32.const 1001)))

  ;; The token is at 32, the payer at 149, the amount at 181, and the note at 182.
  (func (export "receive")
    (drop (call $message (i32.const 0) (i32.const 217)))
    (i32.store8 (i32.const 2000) (i32.load8_u (i32.const 181)))
    (memory.copy (i32.const 2001) (i32.const 32) (i32.const 32))
    (if (i32.eq (i32.load8_u (i32.const 182)) (i32.const 0x6f (;o;)))
      (then
        (call $need (i32.eqz (call $load (i32.const 183))) (i32.const 900))
        (memory.copy (i32.const 1001) (i32.const 149) (i32.const 32))
        (memory.copy (i32.const 1033) (i32.const 2000) (i32.const 33))
        (memory.copy (i32.const 1066) (i32.const 184) (i32.const 33))
        (call $store (i32.const 183) (i32.const 1)))
      (else
        (call $close (i32.const 183))
        (call $same (i32.const 1033) (i32.const 184) (i32.const 33))
        (call $same (i32.const 1066) (i32.const 2000) (i32.const 33))
        (call $pay (i32.const 1066) (i32.const 1001))
        (call $pay (i32.const 1033) (i32.const 149))))))
