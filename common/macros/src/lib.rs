//! The macro `message!`, which `geoclaim-common` exports beside its type `Message`.

use proc_macro::TokenStream;
use quote::{format_ident, quote};
use syn::{Error, Expr, ExprLit, Ident, Lit, LitStr, Token, parse_quote, punctuated::Punctuated};

/// The marks of a template, with their variants of `MessagePart`. A mark stands before the shorter
/// ones that it contains.
const MARKS: [(&str, &str); 5] = [
    ("; nothing was sent", "NothingSent"),
    ("; hint: ", "Hint"),
    ("; also: ", "FurtherCause"),
    (":\n  ", "Command"),
    (": ", "Colon"),
];

/// Creates a `Message` as `format!` creates a text: `cannot ACTION OBJECT: CAUSE; hint: WHAT TO DO`.
///
/// The marks of the template divide the message when it is compiled. So an argument never adds a
/// cause or a hint by its words, and only by being a message or a fault itself.
#[proc_macro]
pub fn message(input: TokenStream) -> TokenStream {
    let arguments =
        syn::parse_macro_input!(input with Punctuated::<Expr, Token![,]>::parse_terminated);
    let mut arguments = arguments.into_iter();
    let parts = match arguments.next() {
        Some(Expr::Lit(ExprLit {
            lit: Lit::Str(template),
            ..
        })) => parts_of(&template, arguments),
        other => Err(Error::new_spanned(other, "expected a template in quotes")),
    };

    let message = parts.map(|parts| {
        quote!({
            use ::geoclaim_common::message::{Argument, MessagePart, TextArgument as _};
            ::geoclaim_common::Message::of([#(#parts),*])
        })
    });
    message.unwrap_or_else(Error::into_compile_error).into()
}

/// Returns an expression for each part of a template.
fn parts_of(
    template: &LitStr,
    mut arguments: impl Iterator<Item = Expr>,
) -> syn::Result<Vec<Expr>> {
    let mismatch = || Error::new(template.span(), "expected one argument for each `{}`");
    let source = template.value();
    let mut rest = source.as_str();
    let mut parts = Vec::new();
    let mut words = String::new();

    while let Some(first) = rest.chars().next() {
        let part = if let Some((mark, name)) = MARKS.iter().find(|(mark, _)| rest.starts_with(mark))
        {
            rest = &rest[mark.len()..];
            let variant = format_ident!("{name}");
            parse_quote!(MessagePart::#variant)
        } else if first == '{' && !rest.starts_with("{{") {
            let (placeholder, after) = rest[1..].split_once('}').ok_or_else(mismatch)?;
            rest = after;
            let (name, format) = placeholder.split_once(':').unwrap_or((placeholder, ""));
            let value = if name.is_empty() {
                arguments.next().ok_or_else(mismatch)?
            } else {
                let variable = Ident::new(name, template.span());
                parse_quote!(#variable)
            };
            argument_part(&value, format)
        } else {
            // A brace stands twice for itself.
            let count = if matches!(first, '{' | '}') {
                2
            } else {
                first.len_utf8()
            };
            words.push(first);
            rest = rest.get(count..).ok_or_else(mismatch)?;
            continue;
        };
        end_words(&mut words, &mut parts);
        parts.push(part);
    }
    end_words(&mut words, &mut parts);

    match arguments.next() {
        Some(_) => Err(mismatch()),
        None => Ok(parts),
    }
}

fn end_words(words: &mut String, parts: &mut Vec<Expr>) {
    if !words.is_empty() {
        parts.push(parse_quote!(MessagePart::Words(#words)));
        words.clear();
    }
}

fn argument_part(value: &Expr, format: &str) -> Expr {
    if format.is_empty() {
        return parse_quote!(Argument(&(#value)).part());
    }
    let placeholder = format!("{{:{format}}}");
    parse_quote!(MessagePart::Value(::std::format!(#placeholder, #value)))
}
