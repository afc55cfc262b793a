//! The extension `ltree`. [`crate::scalars::ltree`] implements its paths and patterns.

use super::{AvailableExtension, ClassDefinition, ClassEntries, Oids};
use crate::scalars::ltree::functions::{FUNCTIONS, PREDICATES};
use crate::{BaseType, DataType};

/// The extension `ltree`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    types: &[BaseType::Ltree, BaseType::Lquery, BaseType::Ltxtquery],
    functions: &[PREDICATES, FUNCTIONS],
    operator_classes: &[
        ClassDefinition::new("gist", "gist_ltree_ops", DataType::new(BaseType::Ltree), ClassEntries::Path),
        ClassDefinition::new("gist", "gist__ltree_ops", DataType::array_of(BaseType::Ltree), ClassEntries::Path),
    ],
    oids: Oids {
        functions: "
            hash_ltree 15711(ltree)
            hash_ltree_extended 15712(ltree,int8)
            index 9614(ltree,ltree) 9615(ltree,ltree,int4)
            lca 9616(_ltree) 9617(ltree,ltree,ltree)
            ltree2text 9618(ltree)
            nlevel 9619(ltree)
            subltree 9623(ltree,int4,int4)
            subpath 9624(ltree,int4) 9625(ltree,int4,int4)
            text2ltree 9626(text)",
        operators: "
            < 9632/9633:ltree_lt(ltree,ltree)
            <= 9634/9635:ltree_le(ltree,ltree)
            <> 9636/9637:ltree_ne(ltree,ltree)
            <@ 9640/9641:ltree_risparent(ltree,ltree) 9670/9671:_ltree_r_isparent(ltree,_ltree)
                9676/9677:_ltree_risparent(_ltree,ltree)
            = 9638/9639:ltree_eq(ltree,ltree)
            > 9628/9629:ltree_gt(ltree,ltree)
            >= 9630/9631:ltree_ge(ltree,ltree)
            ? 9658/9659:lt_q_rregex(_lquery,ltree) 9660/9661:lt_q_regex(ltree,_lquery)
                9682/9683:_lt_q_rregex(_lquery,_ltree) 9684/9685:_lt_q_regex(_ltree,_lquery)
            ?<@ 9702/9703:_ltree_extract_risparent(_ltree,ltree)
            ?@ 9706/9707:_ltxtq_extract_exec(_ltree,ltxtquery)
            ?@> 9700/9701:_ltree_extract_isparent(_ltree,ltree)
            ?~ 9704/9705:_ltq_extract_regex(_ltree,lquery)
            @ 9664/9665:ltxtq_rexec(ltxtquery,ltree) 9666/9667:ltxtq_exec(ltree,ltxtquery)
                9686/9687:_ltxtq_rexec(ltxtquery,_ltree) 9688/9689:_ltxtq_exec(_ltree,ltxtquery)
            @> 9642/9643:ltree_isparent(ltree,ltree) 9672/9673:_ltree_isparent(_ltree,ltree)
                9674/9675:_ltree_r_risparent(ltree,_ltree)
            ^<@ 9644/9641:ltree_risparent(ltree,ltree) 9690/9671:_ltree_r_isparent(ltree,_ltree)
                9693/9677:_ltree_risparent(_ltree,ltree)
            ^? 9662/9659:lt_q_rregex(_lquery,ltree) 9663/9661:lt_q_regex(ltree,_lquery)
                9696/9683:_lt_q_rregex(_lquery,_ltree) 9697/9685:_lt_q_regex(_ltree,_lquery)
            ^@ 9668/9665:ltxtq_rexec(ltxtquery,ltree) 9669/9667:ltxtq_exec(ltree,ltxtquery)
                9698/9687:_ltxtq_rexec(ltxtquery,_ltree) 9699/9689:_ltxtq_exec(_ltree,ltxtquery)
            ^@> 9645/9643:ltree_isparent(ltree,ltree) 9691/9673:_ltree_isparent(_ltree,ltree)
                9692/9675:_ltree_r_risparent(ltree,_ltree)
            ^~ 9656/9653:ltq_rregex(lquery,ltree) 9657/9655:ltq_regex(ltree,lquery)
                9694/9679:_ltq_rregex(lquery,_ltree) 9695/9681:_ltq_regex(_ltree,lquery)
            || 9646/9647:ltree_addltree(ltree,ltree) 9648/9649:ltree_addtext(ltree,text)
                9650/9651:ltree_textadd(text,ltree)
            ~ 9652/9653:ltq_rregex(lquery,ltree) 9654/9655:ltq_regex(ltree,lquery)
                9678/9679:_ltq_rregex(lquery,_ltree) 9680/9681:_ltq_regex(_ltree,lquery)",
        types: "
            lquery lquery_in 9732 9733 9734 9735
            ltree ltree_in 9728 9729 9730 9731
            ltxtquery ltxtq_in 9736 9737 9738 9739",
    },
    ..AvailableExtension::new("ltree", "1.3", "data type for hierarchical tree-like structures")
};
