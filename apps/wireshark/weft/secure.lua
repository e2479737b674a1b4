-- SPDX-License-Identifier: Apache-2.0
--
-- Packets of the TLS handshake, and encrypted packets. Nothing is decrypted. Returns a table of functions.

local names = ...
if not names then
	return -- Wireshark loads every file in its plugin folders by itself
end
local F, E, malformed = names.fields, names.experts, names.malformed
local HEADER, TAG, PIECE_HEADER, REQUEST_MIN, HANDSHAKE_MAX = 24, 16, 8, 576, 1200
local secure = {}
local connectors = {} -- the path IDs of those that have sent TLS data

-- ---- the handshake ----

function secure.forget()
	connectors = {}
end

-- Whether this accept answers a TLS handshake, so that its hello is encrypted.
function secure.follows_tls(tvb)
	return connectors[tvb(24, 8):raw()]
end

function secure.has_mode(tvb)
	return bit.band(tvb(16, 1):uint(), 0x0c) ~= 0
end

function secure.refusal(tree, range)
	tree:add(F.refusal, range)
	return names.refusals[range:uint()] or tostring(range:uint())
end

-- What follows the fields that all handshake packets have. Returns a text for the info column.
function secure.tls(tree, tvb, hello_at, hello_len, reported)
	local at, from_connector = hello_at + hello_len, tvb(24, 8):raw() == string.rep("\0", 8)
	if from_connector then
		connectors[tvb(32, 8):raw()] = true
	end
	if hello_len > 0 then
		tree:add(F.encrypted, tvb(hello_at, hello_len))
	end
	if reported < at + PIECE_HEADER or reported > HANDSHAKE_MAX or from_connector and reported < REQUEST_MIN then
		malformed(tree, "A TLS packet has at most 1200 bytes, and from the connector at least 576")
		return ""
	elseif tvb:len() < at + PIECE_HEADER then
		tree:add_proto_expert_info(E.cut)
		return ""
	end
	local offset, len, refusal = tvb(at, 2):le_uint(), tvb(at + 2, 2):le_uint(), tvb(at + 6, 1)
	tree:add_le(F["tls.offset"], tvb(at, 2))
	local len_item = tree:add_le(F["tls.len"], tvb(at + 2, 2))
	tree:add_le(F["tls.acked"], tvb(at + 4, 2))
	at = at + PIECE_HEADER
	if at + len > reported then
		malformed(len_item, "The TLS data exceeds the packet")
	elseif at + len > tvb:len() then
		len_item:add_proto_expert_info(E.cut)
	elseif len > 0 then
		tree:add(F["tls.data"], tvb(at, len))
	end
	return refusal:uint() ~= 0 and " refused: " .. secure.refusal(tree, refusal) or string.format(" %u+%u", offset, len)
end

-- ---- encrypted packets: `text` is the start of a datagram ----

-- Form 0 or 6, and an epoch.
function secure.is_encrypted(text)
	return text:find("^..[\32\38\40\46][^\0]") ~= nil
end

-- For a capture that lacks the handshake: a random path ID, and a packet number below 2^40.
function secure.looks_encrypted(text)
	return #text >= HEADER + TAG and secure.is_encrypted(text) and text:sub(22, HEADER) == "\0\0\0"
		and not text:sub(11, 16):find("\0\0\0", 1, true)
end

-- In a datagram of several packets (UDP_SEGMENT, UDP_GRO), the second shows itself by the same path ID. nil: there is one.
function secure.first_len(text)
	local at = text:find(text:sub(9, 16), HEADER + TAG + 9, true)
	return at and at - 9
end

-- Returns a text for the info column.
function secure.encrypted(tree, tvb, reported)
	local len = reported - HEADER - TAG
	if len < 0 then
		malformed(tree, "An encrypted packet ends in a tag of 16 bytes")
		return "Too short"
	elseif tvb:len() < reported then
		tree:add_proto_expert_info(E.cut)
	else
		tree:add(F.encrypted, tvb(HEADER, len))
		tree:add(F.auth_tag, tvb(HEADER + len, TAG))
	end
	return string.format("#%s encrypted, %u B", tvb(16, 8):le_uint64(), len)
end

return secure
